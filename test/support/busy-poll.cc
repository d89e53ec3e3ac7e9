// Runs `BusyPoll` on the pauses of its standard input, in microseconds, and prints the time of each poll.
#include "../../src/dataplane/native/packets/busy-poll.h"

#include <cstdlib>
#include <iostream>

int main(int, char** argv) {
  shoal::BusyPoll busy_poll(atoi(argv[1]));
  for (int64_t pause = 0; std::cin >> pause;) {
    const int64_t poll = busy_poll.begin_pause();
    if (poll != 0 && pause <= poll) busy_poll.on_success();
    if (poll != 0 && pause > poll) busy_poll.on_failure();
    busy_poll.end_pause(pause);
    std::cout << poll << '\n';
  }
}
