/** A node of 0.9 has no route for a follower's single stream, so it gets one stream for each batch of tasks. */
export const lacksLogChannel = (status: number | undefined): boolean => status === 404;

/** It does not mark a log that no longer exists, and only its message says so. */
export const namesAbsentLog = (failure: string): boolean =>
  failure.startsWith('this node has no log of task ');
