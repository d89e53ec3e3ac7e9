import { parseJson } from '../../base/json.ts';
import type { Json } from '../client/docker-json.ts';
import { specError } from '../error.ts';
import { titleCase } from '../format/units.ts';
import type { EnvFileReading } from './env-file.ts';
import { aboutKey } from './locations.ts';
import { readText, resolveIn } from './read-text.ts';
import { fieldsIfAny } from './spec-parts.ts';

const PROFILE_BYTES_MAX = 1 << 20;
const SECCOMP_MODES = new Map([
  ['unconfined', 'unconfined'],
  ['builtin', 'default'],
]);
const APPARMOR_MODES = new Map([
  ['unconfined', 'disabled'],
  ['docker-default', 'default'],
]);
const SELINUX_FIELD = /^(?:user|role|type|level)$/;

/** Splits `NAME=VALUE`, or the older `NAME:VALUE`. */
function splitOption(option: string): readonly [string, string] {
  const at = option.search(/[=:]/);
  return at < 0 ? [option, ''] : [option.slice(0, at), option.slice(at + 1)];
}

/** The path in an entry of `security_opt` that names a seccomp profile. */
export function seccompFileOf(option: string): string | undefined {
  const [name, value] = splitOption(option);
  return name === 'seccomp' && value !== '' && !SECCOMP_MODES.has(value) ? value : undefined;
}

/** Converts `security_opt` to `Privileges` of Docker's API; `undefined` if no option applies. */
export function convertSecurity(
  options: readonly string[],
  where: string,
  context: EnvFileReading & { readonly folder: string },
): Json | undefined {
  const privileges: Record<string, unknown> = {};
  const selinux: Record<string, unknown> = {};
  for (const [at, option] of options.entries()) {
    const [name, value] = splitOption(option);
    const [field, label] = splitOption(value);
    const profile = seccompFileOf(option);
    if (name === 'no-new-privileges')
      privileges['NoNewPrivileges'] = parseSwitch(value, `${where}[${at}]`);
    else if (profile !== undefined)
      privileges['Seccomp'] = aboutKey(`${where}[${at}]`, () =>
        readProfile(resolveIn(context.folder, profile), context),
      );
    else if (name === 'seccomp' && SECCOMP_MODES.has(value))
      privileges['Seccomp'] = { Mode: SECCOMP_MODES.get(value) };
    else if (name === 'apparmor' && APPARMOR_MODES.has(value))
      privileges['AppArmor'] = { Mode: APPARMOR_MODES.get(value) };
    else if (name === 'label' && value === 'disable') selinux['Disable'] = true;
    else if (name === 'label' && SELINUX_FIELD.test(field)) selinux[titleCase(field)] = label;
    else
      context.warn(
        `${where}[${at}] is ignored: a service has no option '${option}'`,
        'ignored_like_docker',
      );
  }
  return fieldsIfAny({ ...privileges, SELinuxContext: fieldsIfAny(selinux) });
}

/** Accepts the spellings of Go's `strconv.ParseBool`, which the engine uses. */
function parseSwitch(value: string, where: string): boolean {
  if (/^(|1|t|true)$/i.test(value)) return true;
  if (/^(0|f|false)$/i.test(value)) return false;
  throw specError(where, `invalid value '${value}': use no-new-privileges:true or false`);
}

/** The spec carries the profile, so the nodes need no copy of the file. */
function readProfile(path: string, { budget }: EnvFileReading): Json {
  const text = readText(path, PROFILE_BYTES_MAX, false);
  budget.spendFile(path, text.length);
  if (parseJson(text) === undefined) throw specError(path, 'a seccomp profile must be JSON');
  return { Mode: 'custom', Profile: Buffer.from(text).toString('base64') };
}
