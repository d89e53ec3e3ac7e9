/** The checkers are pure, and import nothing of the product. */
import type { Finding, Observations } from '../observations.js';
import { checkQuorum, checkWriters } from './data.js';
import { checkService } from './service.js';
import { checkTruth } from './truth.js';

export const checkInvariants = (seen: Observations): Finding[] => [
  ...[checkService, checkQuorum, checkWriters, checkTruth].flatMap((check) => check(seen)),
  ...seen.findings,
];
