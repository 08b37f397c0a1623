#include "base/tentative_read.h"

_Thread_local struct tentative_read tentative_read;
