#!/bin/sh
visits=$(printf 'INCR visits\r\nQUIT\r\n' | nc -w 2 redis 6379 | sed -n 's/^:\([0-9]*\).*/\1/p')
if [ -n "$visits" ]; then
  printf 'Content-Type: text/plain\r\n\r\nVisit %s\n' "$visits"
else
  printf 'Status: 503 Service Unavailable\r\nContent-Type: text/plain\r\n\r\nRedis is unreachable\n'
fi
