// Spans and sizes, as the library go-units writes them for docker.

const SPAN_STEPS = [
  { unit: 'second', size: 1, until: 60 },
  { unit: 'minute', size: 60, until: 3_600 },
  { unit: 'hour', size: 3_600, until: 48 * 3_600 },
  { unit: 'day', size: 86_400, until: 14 * 86_400 },
  { unit: 'week', size: 7 * 86_400, until: 60 * 86_400 },
  { unit: 'month', size: 30 * 86_400, until: 730 * 86_400 },
] as const;
const SIZE_UNITS = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB', 'EiB'];

/** `3 minutes`, in the format of `docker ps`. */
export function spanText(ms: number): string {
  const seconds = Math.floor(ms / 1000);
  if (seconds < 1) return 'Less than a second';
  const step = SPAN_STEPS.find(({ until }) => seconds < until);
  const count = Math.floor(seconds / (step?.size ?? 365 * 86_400));
  const unit = step?.unit ?? 'year';
  if (count === 1 && unit === 'minute') return 'About a minute';
  if (count === 1 && unit === 'hour') return 'About an hour';
  return `${count} ${unit}${count === 1 ? '' : 's'}`;
}

/** `1.022 GiB`, with four significant digits like Go's `%.4g`. */
export function sizeText(bytes: number, separator = ' '): string {
  const power = bytes < 1024 ? 0 : Math.floor(Math.log2(bytes) / 10);
  return `${Number((bytes / 1024 ** power).toPrecision(4))}${separator}${SIZE_UNITS[power]}`;
}
