import type { Correction } from './outcomes.js';

/**
 * The only permitted differences from the recorded release. A reason must say why the old result was wrong: a better
 * default is a breaking change, not a correction. Recording the next release makes all entries obsolete.
 */
export const CORRECTIONS: readonly Correction[] = [];
