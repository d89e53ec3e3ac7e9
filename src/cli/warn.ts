import { printable } from '../base/printable.ts';
import { formatWarning, type Warn } from '../model/warnings.ts';

export const warn: Warn = (text, kind) => console.error(printable(formatWarning(text, kind)));
