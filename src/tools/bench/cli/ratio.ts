import { formatNumber, type Tone } from '../../page/index.js';

/** Runs differ by this factor without a cause, so a smaller one gets no colour. */
const NOISE_FACTOR = 1.1;

/** Says how `own` compares with `other`. The factor is never below 1, so a rate and a time read the same way. */
export function ratioCell(
  own: number,
  other: number,
  better: 'higher' | 'lower',
): { text: string; tone?: Tone } {
  const factor = Math.max(own, other) / Math.min(own, other);
  if (own === other || formatNumber(factor) === '1') return { text: 'same' };
  const isBetter = own > other === (better === 'higher');
  const word = isBetter ? 'better' : 'worse';
  const text = Number.isFinite(factor) ? `${formatNumber(factor)}× ${word}` : word;
  return factor < NOISE_FACTOR ? { text } : { text, tone: isBetter ? 'good' : 'bad' };
}
