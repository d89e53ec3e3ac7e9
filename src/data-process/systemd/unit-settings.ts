/** Finds the settings in a unit's files that apply to its cgroup, and that a process would escape by leaving it. */

/**
 * These place or observe a unit, and set no limit. Distributions put some of them on `system.slice`. `IPAccounting` is
 * not among them, because nearly all the traffic that it counts is the data process's.
 */
const UNRESTRICTIVE = /^(Slice|Delegate|ManagedOOM\w+|(CPU|Memory|IO|BlockIO|Tasks)Accounting)$/;
/** Children inherit the sandboxing of systemd.exec(5), except that systemd enforces these through the cgroup. */
const CGROUP_SANDBOXING = ['PrivateDevices', 'RestrictFileSystems'];

/** Returns the last value of each key in the given sections of a file in the format of systemd.syntax(7). */
function parseSections(text: string, sections: readonly string[]): Map<string, string> {
  const lines = text
    .split('\n')
    .map((line) => line.trim())
    .filter((line) => !/^[#;]/.test(line));
  const values = new Map<string, string>();
  let isWanted = false;
  for (const line of lines.join('\n').replaceAll('\\\n', ' ').split('\n')) {
    const equals = line.indexOf('=');
    if (line.startsWith('[')) isWanted = sections.includes(line);
    else if (isWanted && equals > 0)
      values.set(line.slice(0, equals).trim(), line.slice(equals + 1).trim());
  }
  return values;
}

/**
 * Returns the names of all cgroup settings that the installed systemd knows. A slice is nothing but a cgroup, so they
 * are the keys of its section.
 *
 * @param dump The output of `systemd --dump-configuration-items`.
 */
export function parseCgroupKeys(dump: string): Set<string> {
  const keys = [...parseSections(dump, ['[Slice]']).keys()];
  if (keys.length === 0) throw new Error('systemd lists no settings for slices');
  return new Set([...keys.filter((key) => !UNRESTRICTIVE.test(key)), ...CGROUP_SANDBOXING]);
}

const isReset = (key: string, value: string): boolean =>
  ['', 'no', 'false', 'off'].includes(value) ||
  (value === 'infinity' && /(Max|High|Limit)$/.test(key));

/** @param files The contents of the unit's file and of its drop-ins, in the order in which systemd applies them. */
export function findCgroupSettings(
  unit: string,
  files: readonly string[],
  cgroupKeys: ReadonlySet<string>,
): string[] {
  const values = parseSections(files.join('\n\n'), ['[Service]', '[Slice]']);
  // A hand-written service that omits `TasksMax` is limited by systemd's `DefaultTasksMax`.
  if (unit.endsWith('.service') && !values.get('TasksMax')) values.set('TasksMax', 'default');
  return values
    .entries()
    .filter(([key, value]) => cgroupKeys.has(key) && !isReset(key, value))
    .map(([key]) => key)
    .toArray();
}
