/** Formats figures in few characters for tables. A figure that is not known becomes `-`. */

const BYTE_UNITS = ['B', 'kB', 'MB', 'GB', 'TB', 'PB'] as const;
const COUNT_UNITS = ['', 'k', 'M', 'G', 'T', 'P'] as const;

function scale(value: number, units: readonly string[]): string {
  let [scaled, step] = [value, 0];
  for (; scaled >= 999.95 && step < units.length - 1; step++) scaled /= 1000;
  return `${step === 0 ? Math.round(scaled) : scaled.toFixed(1)}${units[step]}`;
}

export const formatBytes = (bytes: number | undefined) =>
  bytes === undefined ? '-' : scale(bytes, BYTE_UNITS);

/** Small rates keep one decimal, so that a rare failure does not read as none. */
export function formatCount(count: number | undefined): string {
  if (count === undefined) return '-';
  const isFraction = count < 10 && !Number.isInteger(count);
  return isFraction ? Math.max(count, 0.1).toFixed(1) : scale(count, COUNT_UNITS);
}

export const formatPercent = (share: number | undefined) =>
  share === undefined ? '-' : `${Math.round(share * 100)}%`;

export function formatAge(ms: number): string {
  const seconds = Math.max(Math.floor(ms / 1000), 0);
  const [minutes, hours] = [Math.floor(seconds / 60), Math.floor(seconds / 3600)];
  if (seconds < 60) return `${seconds}s`;
  if (minutes < 60) return `${minutes}m${seconds % 60}s`;
  return hours < 48 ? `${hours}h${minutes % 60}m` : `${Math.floor(hours / 24)}d${hours % 24}h`;
}
