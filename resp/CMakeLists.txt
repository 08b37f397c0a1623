layer(resp SOURCES answer.c glob.c reply.c resp.c resp_answer.c resp_queue.c USES base)
