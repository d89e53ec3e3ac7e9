import { ACK, FIN, RST, SYN } from './vips.ts';

export type Line = readonly [
  way: 'up' | 'down',
  flags: number,
  sequence: number,
  acknowledgment: number,
  payload?: string,
];

export interface Ending {
  readonly name: string;
  /** They follow `HANDSHAKE`. */
  readonly lines: readonly Line[];
  readonly isOpen: boolean;
  /** Return paths believe their task, which is on the same node. */
  readonly hasStrayDown?: boolean;
}

/** The next sequence numbers are 100 and 500. */
export const HANDSHAKE: readonly Line[] = [
  ['up', SYN, 99, 0],
  ['down', SYN | ACK, 499, 100],
  ['up', ACK, 100, 500],
];

const reset: Line = ['up', RST, 100, 0];
const finUp: Line = ['up', FIN | ACK, 100, 500];
const finDown: Line = ['down', FIN | ACK, 500, 100];
const open = (name: string, ...lines: Line[]): Ending => ({ name, lines, isOpen: true });
const closed = (name: string, ...lines: Line[]): Ending => ({ name, lines, isOpen: false });
const strayDown = (ending: Ending): Ending => ({ ...ending, hasStrayDown: true });

/** What ends a connection, and what does not. Every executor that follows TCP must agree. */
export const ENDINGS: readonly Ending[] = [
  ...[-(2 ** 30), -5000, -1, 1, 5000, 5_000_000, 2 ** 31].flatMap((off) => [
    open(`the client's reset is ${off} off`, ['up', RST, 100 + off, 0]),
    open(`the client's FIN is ${off} off`, ['up', FIN | ACK, 100 + off, 500], finDown),
    closed(`a reset follows one that is ${off} off`, ['up', RST, 100 + off, 0], reset),
    closed(`a reset follows a SYN that is ${off} off`, ['up', SYN, 100 + off, 0], reset),
    strayDown(open(`the task's reset is ${off} off`, ['down', RST, 500 + off, 0])),
    strayDown(open(`the task's FIN is ${off} off`, ['down', FIN | ACK, 500 + off, 100], finUp)),
  ]),
  closed('the client resets', reset),
  closed('the task resets', ['down', RST | ACK, 500, 100]),
  closed('a reset follows data', ['up', ACK, 100, 500, 'abc'], ['up', RST, 103, 0]),
  closed('a reset counts the FIN', finUp, ['up', RST, 101, 0]),
  closed('a reset does not count the FIN', finUp, reset),
  closed('a reset answers a challenge', ['up', RST, 200, 0], ['down', ACK, 500, 100], reset),
  closed('both close', finUp, ['down', FIN | ACK, 500, 101]),
  closed('both close with data', ['up', FIN | ACK, 100, 500, 'abc'], finDown),
  closed('the last ACK follows', finDown, ['up', FIN | ACK, 100, 501], ['down', ACK, 501, 101]),
  closed(
    'a FIN overtakes lost data',
    finDown,
    ['up', FIN | ACK, 103, 501],
    ['up', ACK, 100, 501, 'abc'],
    ['down', ACK, 501, 104],
  ),
  open('a stray SYN is challenged', ['up', SYN, 7000, 0], ['down', ACK, 500, 100]),
  strayDown(closed('a reset follows a stray SYN-ACK', ['down', SYN | ACK, 9000, 7000], reset)),
  closed(
    'a new connection on the same ports is reset',
    ['up', SYN, 2 ** 30, 0],
    ['down', SYN | ACK, 2 ** 31, 2 ** 30 + 1],
    ['up', RST, 2 ** 30 + 1, 0],
  ),
  open(
    'both go on after the client’s reset',
    reset,
    ['down', ACK, 500, 100, 'xyz'],
    ['up', ACK, 100, 503],
  ),
  open(
    'both go on after the task’s reset',
    ['down', RST, 500, 0],
    ['up', ACK, 100, 500, 'abc'],
    ['down', ACK, 500, 103],
  ),
  closed('data in flight meets the reset', reset, ['down', ACK, 500, 100, 'xyz'], reset),
  closed('an ACK arrives after the reset', reset, ['up', ACK, 100, 500], ['down', RST, 500, 0]),
];
