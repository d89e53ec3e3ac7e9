/** Tells the files that hold an application's data from its logs and other output. */

export interface ChangedFile {
  /** Starts with the name of the mounted directory. */
  readonly path: string;
  /** Both ends of its content, one character per byte. */
  readonly sample: string;
}

const IN_LOG_DIRECTORY = /(?:^|[/_-])logs?\//i;
const LOG_NAME = /\.(?:log|out|err)(?:[.-][\d-]+)?$/i;
const TIME_OF_DAY = /\d\d:\d\d:\d\d/;

const isBinary = ({ sample }: ChangedFile) => sample.includes('\0');

/** A write-ahead log has such a name too, but is binary, or has no times of day. */
const isLog = (file: ChangedFile) =>
  !isBinary(file) &&
  (IN_LOG_DIRECTORY.test(file.path) || (LOG_NAME.test(file.path) && TIME_OF_DAY.test(file.sample)));

/** Such a file may hold data, but any other one that does is the better evidence. */
export const mayBeLog = (file: ChangedFile): boolean => !isBinary(file) && LOG_NAME.test(file.path);

/**
 * A text file holds the data if it has a written value. A binary one may have them in any encoding.
 *
 * @param hasValue Absent if the scenario writes no values, so that any file but a log counts.
 */
export const holdsData = (file: ChangedFile, hasValue?: (text: string) => boolean): boolean =>
  !isLog(file) && (hasValue === undefined || isBinary(file) || hasValue(file.sample));
