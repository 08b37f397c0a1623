# Duramen's Debian package in a Debian image. docs/operations/containers.md says how to run it.
#
#   docker build -f packaging/container/Dockerfile -t duramen .      (in the root of the repository)

FROM mambaorg/micromamba:2 AS micromamba

# Debian's compiler and CMake are too old. Those of conda-forge build against Debian's libraries, and stay in this stage.
FROM debian:12-slim AS build
WORKDIR /src
COPY --from=micromamba /bin/micromamba /usr/local/bin/
COPY scripts/install-toolchain scripts/
RUN apt-get update \
    && apt-get install -y --no-install-recommends ca-certificates \
    && scripts/install-toolchain /opt/toolchain gcc cmake
ENV PATH=/opt/toolchain/bin:$PATH
COPY scripts/install-deps scripts/
RUN scripts/install-deps build docs
COPY . .
RUN cmake --preset release -DDURAMEN_BENCH_ROCKSDB=OFF \
    && scripts/optimize build/release \
    && cmake --build --preset release --target installed \
    && cpack --config build/release/CPackConfig.cmake -G DEB -B /packages

FROM debian:12-slim
COPY --from=build /packages/*.deb /packages/
# The user comes before the package, so that its number is the same in every build: volumes outlive images.
RUN groupadd --gid 10001 duramen \
    && useradd --uid 10001 --gid 10001 --home-dir /var/lib/duramen --shell /usr/sbin/nologin duramen \
    && apt-get update \
    && apt-get install -y --no-install-recommends /packages/*.deb ca-certificates curl \
    && rm -rf /packages /var/lib/apt/lists/* \
    && install -d -o duramen -g duramen -m 0700 /var/lib/duramen /var/lib/duramen-secrets /var/backups/duramen

# Others can reach these addresses, so a new node needs a password: DURAMEN_PASSWORD_FILE or DURAMEN_REQUIREPASS.
# The data is in a directory below the volume's root, whose owner and mode belong to the container runtime.
ENV DURAMEN_DATA=/var/lib/duramen/data \
    DURAMEN_LISTEN=0.0.0.0:7379 \
    DURAMEN_HTTP=0.0.0.0:7380
USER 10001:10001
VOLUME /var/lib/duramen
EXPOSE 7379 7380 7381 26379
HEALTHCHECK --interval=10s --timeout=5s --start-period=10m \
    CMD ["curl", "-fsS", "--noproxy", "*", "http://127.0.0.1:7380/health/ready"]
# No init and no shell: as process 1 the node stops cleanly at SIGTERM, and reaps what others leave behind.
ENTRYPOINT ["duramen"]
CMD ["serve"]
