layer(resp SOURCES answer.c glob.c reply.c resp.c resp_queue.c USES base)
