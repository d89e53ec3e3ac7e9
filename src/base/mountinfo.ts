/** One line of proc_pid_mountinfo(5). */
export interface MountEntry {
  readonly id: string;
  /** `MAJOR:MINOR`, which is the same for all subvolumes of a btrfs. */
  readonly device: string;
  /** The mounted directory, as a path from its filesystem's root. */
  readonly root: string;
  readonly target: string;
  /** Applies to this mount. The filesystem has its own `rw` or `ro` in `superOptions`. */
  readonly isWritable: boolean;
  readonly type: string;
  readonly superOptions: readonly string[];
}

/** Decodes the octal escapes of a mount table, such as `\040` for a space. */
const decodePath = (text: string) =>
  text.replace(/\\([0-7]{3})/g, (_, octal) => String.fromCharCode(Number.parseInt(octal, 8)));

/** Skips malformed lines. */
export function parseMounts(text: string): MountEntry[] {
  return text.split('\n').flatMap((line) => {
    const fields = line.split(' ');
    // Six fixed fields are followed by any number of optional ones, and then by a hyphen.
    const separator = fields.indexOf('-', 6);
    if (separator < 0) return [];
    const [id = '', , device = '', root = '', target = '', options = ''] = fields;
    const [type = '', , superOptions = ''] = fields.slice(separator + 1);
    return {
      id,
      device,
      root: decodePath(root),
      target: decodePath(target),
      isWritable: options.startsWith('rw'),
      type,
      superOptions: superOptions.split(','),
    };
  });
}
