#include "base/tentative_read.h"

thread_local struct tentative_read tentative_read;
