import { withoutUndefined } from '../../base/collections.ts';
import { listChoices } from '../../base/list-some.ts';
import { nearestWord } from '../../base/nearest-word.ts';
import { splitPair } from '../../base/split-pair.ts';
import type { Json } from '../client/docker-json.ts';
import { readRawEnvFile } from '../compose/env-file.ts';
import { aboutKey } from '../compose/locations.ts';
import { convertPort, type PortJson } from '../compose/ports.ts';
import { convertFileReference, fieldsIfAny, RECURSION } from '../compose/spec-parts.ts';
import { parseBytes } from '../compose/units.ts';
import { specError } from '../error.ts';
import { mappingOf, uniqueEntries } from '../flags.ts';

// Converters of flag values to Docker's API. All throw CLI_SPEC with the name of the flag.

/** Ignoring the address would publish the port on all of them. */
function refuseAddress(address: string): void {
  if (address === '0.0.0.0' || address === '::') return;
  throw specError(
    '--publish',
    `a service's port takes no address: remove it, and add --label shoal.bind=${address}`,
  );
}

/** `8080:80`, `8000-8010:80-90/udp`, or `published=8080,target=80,protocol=tcp,mode=ingress`. */
export function publishOf(value: string): readonly PortJson[] {
  const where = '--publish';
  if (!value.includes('=')) return convertPort(value, where, refuseAddress);
  const fields = readFields(value, where, ['published', 'target', 'protocol', 'mode']);
  const { target, published, protocol = 'tcp', mode = 'ingress' } = fields;
  if (target === undefined)
    throw specError(where, `target is missing in '${value}': add target=VALUE`);
  const numbers = published === undefined ? target : `${published}:${target}`;
  return convertPort(`${numbers}/${protocol}`, where, refuseAddress).map((port) => ({
    ...port,
    PublishMode: mode,
  }));
}

/** `NAME` or `name=NET,alias=A,driver-opt=K=V`; `alias` and `driver-opt` are repeatable. */
export function parseNetworkFlag(value: string): Json {
  const where = '--network';
  if (!value.includes('=')) return { Target: value };
  const entries = parseFields(value, where, ['name', 'alias', 'driver-opt']);
  const valuesOf = (key: string) => entries.flatMap(([name, text]) => (name === key ? [text] : []));
  const { name } = uniqueEntries(entries.filter(([key]) => key === 'name'));
  const aliases = valuesOf('alias');
  const driverOptions = valuesOf('driver-opt');
  if (name === undefined) throw specError(where, `name is missing in '${value}': add name=NETWORK`);
  return {
    Target: name,
    ...(aliases.length > 0 && { Aliases: aliases }),
    ...(driverOptions.length > 0 && { DriverOpts: mappingOf(driverOptions) }),
  };
}

const MOUNT_FIELDS = [
  'type',
  'source',
  'src',
  'target',
  'dst',
  'destination',
  'readonly',
  'ro',
  'bind-propagation',
  'bind-recursive',
  'volume-nocopy',
  'volume-driver',
  'volume-opt',
  'volume-label',
  'volume-subpath',
  'consistency',
  'tmpfs-size',
  'tmpfs-mode',
] as const;

/** `type=volume,source=NAME,target=/path,readonly`. */
export function mountOf(value: string): Json {
  const where = '--mount';
  const fields = readFields(value, where, MOUNT_FIELDS);
  const { type = 'volume', source, target } = fields;
  if (target === undefined)
    throw specError(where, `target is missing in '${value}': add target=VALUE`);
  const isOn = (key: 'readonly' | 'volume-nocopy') => {
    const text = fields[key] ?? 'false';
    // These are the values of Go's `strconv.ParseBool`.
    if (!/^(?:[01tf]|true|false)$/i.test(text))
      throw specError(where, `${key} must be true or false, not '${text}'`);
    return /^[1t]/i.test(text) || undefined;
  };
  const { 'tmpfs-size': size, 'tmpfs-mode': mode } = fields;
  const tmpfs = fieldsIfAny({
    SizeBytes: size === undefined ? undefined : parseBytes(size, where),
    Mode: mode === undefined ? undefined : Number.parseInt(mode, 8),
  });
  const { 'bind-propagation': propagation, 'volume-driver': driver } = fields;
  const collect = (field: string) => {
    const texts = parseFields(value, where).flatMap(([key, text]) => (key === field ? text : []));
    return texts.length > 0 ? mappingOf(texts) : undefined;
  };
  const { 'bind-recursive': recursion = 'enabled' } = fields;
  if (!Object.hasOwn(RECURSION, recursion))
    throw specError(
      where,
      `bind-recursive must be ${listChoices(Object.keys(RECURSION))}, not '${recursion}'`,
    );
  const volume = fieldsIfAny({
    NoCopy: isOn('volume-nocopy'),
    Labels: collect('volume-label'),
    Subpath: fields['volume-subpath'],
    DriverConfig: fieldsIfAny({
      Name: driver,
      Options: collect('volume-opt'),
    }),
  });
  return withoutUndefined({
    Type: type,
    Source: source,
    Target: target,
    ReadOnly: isOn('readonly'),
    Consistency: fields.consistency?.toLowerCase(),
    BindOptions: fieldsIfAny({
      Propagation: propagation,
      ...RECURSION[recursion as keyof typeof RECURSION],
    }),
    VolumeOptions: volume ?? (fields['volume-nocopy'] === undefined ? undefined : {}),
    TmpfsOptions: tmpfs,
  });
}

/** `NAME` or `source=NAME,target=FILE,uid=0,gid=0,mode=0400`; the id is added later. */
export function fileOf(value: string, kind: 'secret' | 'config'): Json {
  const where = `--${kind}`;
  if (!value.includes('=')) return convertFileReference(kind, value, { source: value });
  const fields = readFields(value, where, ['source', 'src', 'target', 'uid', 'gid', 'mode']);
  const { source, target, uid, gid, mode: octal } = fields;
  if (source === undefined)
    throw specError(where, `source is missing in '${value}': add source=NAME`);
  const mode = octal === undefined ? undefined : Number.parseInt(octal, 8);
  return convertFileReference(kind, source, { source, target, uid, gid, mode });
}

/** Variables of `files`, then `values`. `KEY` without a value is copied from this process, if set. */
export function parseEnvironment(
  values: readonly string[],
  files: readonly string[],
): readonly string[] {
  const fromFiles = files.flatMap((path) => {
    const read = () => readRawEnvFile({ path, required: true }, (name) => process.env[name]);
    return Array.from(aboutKey('--env-file', read), ([name, value]) => `${name}=${value}`);
  });
  // A flag may override a file, but not another flag.
  mappingOf(values.filter((one) => one.includes('=')));
  return [...fromFiles, ...values].flatMap((one) => {
    if (one.includes('=')) return [one];
    return Object.hasOwn(process.env, one) ? [`${one}=${process.env[one]}`] : [];
  });
}

/** `nofile=1024:2048`. */
export function ulimitOf(value: string): Json {
  const match = /^(?<name>[a-z]+)=(?<soft>-?\d+)(:(?<hard>-?\d+))?$/.exec(value)?.groups;
  if (match === undefined) throw specError('--ulimit', `'${value}' must be NAME=SOFT[:HARD]`);
  const soft = Number(match['soft']);
  return { Name: match['name'], Soft: soft, Hard: Number(match['hard'] ?? soft) };
}

/** `spread=node.labels.zone`. */
export function preferenceOf(value: string): Json {
  const match = /^spread=(?<over>.+)$/.exec(value)?.groups;
  if (match === undefined) throw specError('--placement-pref', `'${value}' must be spread=LABEL`);
  return { Spread: { SpreadDescriptor: match['over'] } };
}

/** Converts `gpu=2` to a reservation. */
export function genericResourceOf(value: string): Json {
  const [, Kind, count] = /^([^=]+)=(\d{1,9})$/.exec(value) ?? [];
  if (Kind === undefined) throw specError('--generic-resource', `'${value}' must be KIND=COUNT`);
  return { DiscreteResourceSpec: { Kind, Value: Number(count) } };
}

export function oomScoreOf(value: string): number {
  if (/^-?\d{1,4}$/.test(value) && Math.abs(Number(value)) <= 1000) return Number(value);
  throw specError('--oom-score-adj', `'${value}' is not a number from -1000 to 1000`);
}

/** Converts `db:10.0.0.9` to a line of `/etc/hosts`. */
export function parseExtraHost(value: string): string {
  const at = value.indexOf(':');
  if (at <= 0) throw specError('--host', `'${value}' must be NAME:ADDRESS`);
  return `${value.slice(at + 1)} ${value.slice(0, at)}`;
}

export function numberOf(value: string, flag: string): number {
  if (/^\d+(\.\d+)?$/.test(value)) return Number(value);
  throw specError(`--${flag}`, `'${value}' is not a number`);
}

/**
 * Reads a docker flag in CSV form, such as `type=bind,source=/a,target=/b,readonly`. Keys are in lower case, and fields
 * that contain commas may be quoted.
 *
 * @param known Other keys are refused.
 */
export function parseFields(text: string, where: string, known?: readonly string[]) {
  const entries = splitCsv(text, where).map((field) => {
    const [name, value] = splitPair(field, 'true');
    const key = name.trim().toLowerCase();
    if (key === '')
      throw specError(
        where,
        `'${text}' has an empty field: write KEY=VALUE pairs separated by single commas`,
      );
    return [key, value] as const;
  });
  const [stray] = entries.find(([key]) => known?.includes(key) === false) ?? [];
  if (stray === undefined) return entries;
  const meant = nearestWord(stray, known ?? []);
  const advice = meant ? `did you mean ${meant}?` : `use ${known?.join(', ')}`;
  throw specError(where, `unknown field '${stray}': ${advice}`);
}

const FIELD_ALIASES = new Map([
  ['src', 'source'],
  ['dst', 'target'],
  ['destination', 'target'],
  ['ro', 'readonly'],
]);

/** Returns the fields that have one value, under their full names. */
function readFields<Key extends string>(text: string, where: string, known: readonly Key[]) {
  const entries = parseFields(text, where, known)
    .filter(([key]) => key !== 'volume-opt' && key !== 'volume-label')
    .map(([key, value]) => [FIELD_ALIASES.get(key) ?? key, value] as const);
  return uniqueEntries(entries) as Partial<Record<Key, string>>;
}

function splitCsv(text: string, where: string): readonly string[] {
  const fields: string[] = [];
  let rest = text;
  for (;;) {
    const quoted = /^"(?<body>(?:[^"]|"")*)"(?<next>,|$)/.exec(rest);
    const plain = /^(?<body>[^",]*)(?<next>,|$)/.exec(rest);
    const match = quoted ?? plain;
    if (match === null) throw specError(where, `unbalanced quotes in '${text}'`);
    const { body = '', next } = match.groups ?? {};
    fields.push(quoted === null ? body : body.replaceAll('""', '"'));
    rest = rest.slice(match[0].length);
    if (next !== ',') return fields;
  }
}
