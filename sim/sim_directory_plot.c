#include <math.h>
#include <stdio.h>

#include "sim/sim_directory.h"

/* The way of a request by the number of vertices: a panel for each load, a line for each policy and tree. */

enum { WIDTH = 940, HEIGHT = 400, TOP = 80, BOTTOM = 340, LEFT = 60, PANEL = 330, GAP = 40 };

static const char *const colours[] = {
    "#0b6fa4", "#2a9d5c", "#c77c11", "#d1495b", "#8e5aa8", "#4a4e69", "#0f8b8d", "#7a4419"};
enum { COLOURS = sizeof colours / sizeof *colours };

static const char *const titles[SIM_PLOT_LOADS] = {
    "any vertex asks", "9 of 10 ask near the lease holder"};

static double across(int load, int size)
{
    return LEFT + load * (PANEL + GAP) + PANEL * (size + 0.25) / (SIM_PLOT_SIZES - 0.5);
}

static double down(double way, double most)
{
    return BOTTOM - (BOTTOM - TOP) * way / most;
}

static double most_of(const struct sim_directory_curve *curves, int count)
{
    double most = 1;
    for (int i = 0; i < count * SIM_PLOT_LOADS * SIM_PLOT_SIZES; i++) {
        int load = i / SIM_PLOT_SIZES % SIM_PLOT_LOADS;
        most =
            fmax(most, curves[i / SIM_PLOT_SIZES / SIM_PLOT_LOADS].ways[load][i % SIM_PLOT_SIZES]);
    }
    return ceil(most);
}

static void put_panel(FILE *file, int load, double most)
{
    int left = LEFT + load * (PANEL + GAP);
    fprintf(file, "<text x=\"%d\" y=\"%d\" font-weight=\"bold\">%s</text>\n", left, TOP - 14,
        titles[load]);
    for (int way = 0; way <= (int)most; way++) {
        double y = down(way, most);
        fprintf(file,
            "<line x1=\"%d\" x2=\"%d\" y1=\"%.1f\" y2=\"%.1f\" stroke=\"#ddd\"/>"
            "<text x=\"%d\" y=\"%.1f\" text-anchor=\"end\">%d</text>\n",
            left, left + PANEL, y, y, left - 8, y + 4, way);
    }
    for (int size = 0; size < SIM_PLOT_SIZES; size++)
        fprintf(file, "<text x=\"%.1f\" y=\"%d\" text-anchor=\"middle\">%d</text>\n",
            across(load, size), BOTTOM + 18, 8 << size);
    fprintf(file, "<text x=\"%d\" y=\"%d\" text-anchor=\"middle\">vertices</text>\n",
        left + PANEL / 2, BOTTOM + 40);
}

static void put_curve(FILE *file, const struct sim_directory_curve *curve, int number, double most)
{
    const char *dashes = curve->is_baseline ? " stroke-dasharray=\"6 4\"" : "";
    const char *colour = colours[number % COLOURS];
    for (int load = 0; load < SIM_PLOT_LOADS; load++) {
        fprintf(file, "<polyline fill=\"none\" stroke=\"%s\" stroke-width=\"2\"%s points=\"",
            colour, dashes);
        for (int size = 0; size < SIM_PLOT_SIZES; size++)
            fprintf(file, "%.1f,%.1f ", across(load, size), down(curve->ways[load][size], most));
        fprintf(file, "\"/>\n");
    }
    int x = LEFT + SIM_PLOT_LOADS * (PANEL + GAP) - GAP / 2, y = TOP + 10 + 24 * number;
    fprintf(file,
        "<line x1=\"%d\" x2=\"%d\" y1=\"%d\" y2=\"%d\" stroke=\"%s\" stroke-width=\"2\"%s/>"
        "<text x=\"%d\" y=\"%d\">%s</text>\n",
        x, x + 24, y, y, colour, dashes, x + 30, y + 4, curve->name);
}

bool sim_directory_plot(const char *path, const struct sim_directory_curve *curves, int count)
{
    FILE *file = fopen(path, "w");
    if (file == NULL) return false;
    fprintf(file,
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 %d %d\" width=\"%d\" "
        "height=\"%d\" font-family=\"sans-serif\" font-size=\"13\" fill=\"#222\">\n"
        "<rect width=\"100%%\" height=\"100%%\" fill=\"#fff\"/>\n"
        "<text x=\"%d\" y=\"30\" font-size=\"16\">Path of a request until it finds the lease; 1 is "
        "the mean distance of two vertices</text>\n",
        WIDTH, HEIGHT, WIDTH, HEIGHT, LEFT);
    double most = most_of(curves, count);
    for (int load = 0; load < SIM_PLOT_LOADS; load++)
        put_panel(file, load, most);
    for (int i = 0; i < count; i++)
        put_curve(file, &curves[i], i, most);
    fprintf(file, "</svg>\n");
    return fclose(file) == 0;
}
