/** The checkers are pure, and import nothing of the product. */
import type { Finding, Observations } from '../observations.ts';
import { checkCanary } from './canary.ts';
import { checkQuorum, checkWriters } from './data.ts';
import { checkMetered, checkNeighbours } from './neighbours.ts';
import { checkService } from './service.ts';
import { checkKeys, checkTogether, checkWritable } from './stores.ts';
import { checkTruth } from './truth.ts';

const CHECKERS = [
  checkService,
  checkCanary,
  checkQuorum,
  checkKeys,
  checkTogether,
  checkWriters,
  checkTruth,
  checkWritable,
  checkNeighbours,
  checkMetered,
];

export const checkInvariants = (seen: Observations): Finding[] => [
  ...CHECKERS.flatMap((check) => check(seen)),
  ...seen.findings,
];
