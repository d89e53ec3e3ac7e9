/**
 * Removes what may be secret from the agents' answers. Users' text enters a swarm through specs, so their strings are
 * hidden unless the field is known to be harmless. It comes back in the errors of tasks, which are replaced by their
 * kind. Keys and tokens are never asked for.
 */

import { parseJson } from '../../../base/json.ts';
import { printableJson } from '../../../base/printable.ts';
import { type HistoryItem, RECORD_MESSAGE } from '../../../model/history.ts';
import { TEXT } from '../../../model/label-values.ts';
import { isLabelName, LABELS } from '../../../model/labels.ts';
import { findQuotedLabelValue, readWarnedTask } from '../../../model/own-texts.ts';
import { NAMESPACE_LABEL } from '../../../model/service-model.ts';
import { publicReason, publicTaskNote } from '../../page/core/disclosure.ts';

export const HIDDEN = '(hidden)';

/** The strings of these fields of Docker's objects are ids, names, times, addresses or words of a fixed set. */
const HARMLESS_FIELDS: ReadonlySet<string> = new Set([
  ...['ID', 'Id', 'Name', 'ServiceID', 'NodeID', 'NetworkID', 'ContainerID', 'Image', 'Runtime'],
  ...['SecretID', 'SecretName', 'ConfigID', 'ConfigName', 'Aliases', 'Kind', 'SpreadDescriptor'],
  ...['CreatedAt', 'UpdatedAt', 'Created', 'StartedAt', 'CompletedAt'],
  ...['LastExecution', 'Timestamp'],
  ...['Addr', 'IPv6Addr', 'Addresses', 'IPv6Addresses', 'Subnet', 'Gateway', 'Range', 'IPRange'],
  ...['DefaultAddrPool', 'State', 'DesiredState', 'Role', 'Availability', 'Reachability', 'Scope'],
  ...['Mode', 'PublishMode', 'Protocol', 'Condition', 'FailureAction', 'Order', 'Type', 'Driver'],
  ...['LocalNodeState', 'NodeAddr', 'Isolation', 'Propagation'],
  ...['Architecture', 'OS', 'EngineVersion'],
]);
/** These fields are hidden whole, because even their keys or their length may tell something. */
const HIDDEN_FIELDS: ReadonlySet<string> = new Set([
  ...['Env', 'Command', 'Args', 'Test', 'Data', 'Privileges', 'Ulimits', 'Sysctls', 'File'],
  ...['JoinTokens', 'TLSInfo', 'ExternalCAs'],
]);
/** Users choose the keys of these maps, so a key such as `Name` says nothing about its value. */
const MAPS = new Set(['Labels', 'Options', 'DriverOpts', 'AuxiliaryAddresses']);
const HARMLESS_OPTION =
  /^(?:encrypted|com\.docker\.network\.driver\.(?:mtu|overlay\.vxlanid_list)|shoal\.(?:multicast-mbit|copy-dscp))$/;
const HARMLESS_CONSTRAINT = /^node\.(?:id|hostname|role|platform\.os|platform\.arch) ?$/;

/** The fields of a log line that make it one about a task, whose texts may then quote the task's spec. */
const TASK_FIELDS = ['task', 'container'];
const LOG_TEXT_FIELDS = ['error', 'reason', 'warning'];

/** The messages of other programs quote their input between these two phrases. */
const QUOTATIONS = [
  ['Unexpected token', ' is not valid JSON'],
  ['-----BEGIN ', '-----END '],
] as const;

type Fields = Readonly<Record<string, unknown>>;

const isFields = (value: unknown): value is Fields => typeof value === 'object' && value !== null;
const mapFields = (fields: Fields, change: (value: unknown, key: string) => unknown) =>
  Object.fromEntries(Object.entries(fields).map(([key, value]) => [key, change(value, key)]));

const reduceToKind = (text: unknown) => publicReason(String(text), HIDDEN);

/** Redacts an object of Docker's API, or a list of them. Numbers and booleans stay. */
export function redactObject(value: unknown, key = '', parentKey = ''): unknown {
  if (value === null) return value;
  if (HIDDEN_FIELDS.has(key)) return HIDDEN;
  if (Array.isArray(value)) return value.map((item) => redactObject(item, key, parentKey));
  if (isFields(value))
    return mapFields(value, (item, name) =>
      MAPS.has(key) ? redactSetting(name, item) : redactObject(item, name, key),
    );
  if (typeof value !== 'string' || value === '') return value;
  if (key === 'Err' || key === 'Message') return reduceToKind(value);
  if (key === 'Constraints') return redactConstraint(value);
  const isHarmless =
    HARMLESS_FIELDS.has(key) ||
    ['Description.Hostname', 'Networks.Target'].includes(`${parentKey}.${key}`);
  return isHarmless ? redactText(value) : HIDDEN;
}

function redactSetting(name: string, value: unknown): unknown {
  if (typeof value !== 'string') return HIDDEN;
  if (value === '' || name === NAMESPACE_LABEL) return value;
  if (HARMLESS_OPTION.test(name))
    return /^(?:[\d,]{1,64}|true|false)$/.test(value) ? value : HIDDEN;
  // The path of a health check may hold a token.
  if (!isLabelName(name) || name === 'shoal.check.path') return HIDDEN;
  // These name a person or an account.
  if (name.startsWith('shoal.acme.')) return HIDDEN;
  const { syntax } = LABELS[name];
  return syntax !== TEXT && syntax.parse(value.trim()) !== undefined ? value : HIDDEN;
}

function redactConstraint(text: string): string {
  const at = text.search(/[=!]=/);
  if (at < 0) return HIDDEN;
  return HARMLESS_CONSTRAINT.test(text.slice(0, at)) ? text : text.slice(0, at + 2) + HIDDEN;
}

/** Redacts a sentence that Shoal has written, and that is not about a task. */
export function redactText(text: string): string {
  let result = text
    .replaceAll(/SWM(?:TKN|KEY)-1-[\w+/=-]*/g, HIDDEN)
    .replaceAll(/:\/\/[^\s/@]{1,1024}@/g, `://${HIDDEN}@`);
  for (const [opening, closing] of QUOTATIONS) {
    const start = result.indexOf(opening);
    if (start < 0) continue;
    const end = result.lastIndexOf(closing);
    result = `${result.slice(0, start)}${opening.trim()} ${HIDDEN}${end > start ? result.slice(end) : ''}`;
  }
  // A warning about a label quotes its value, which may contain any of the words that follow it.
  const valueAt = findQuotedLabelValue(result);
  return valueAt === undefined ? result : result.slice(0, valueAt) + HIDDEN;
}

/** Applies `redactText` to all strings of an answer of Shoal's own routes. */
export function redactTexts(value: unknown): unknown {
  if (typeof value === 'string') return redactText(value);
  if (Array.isArray(value)) return value.map(redactTexts);
  return isFields(value) ? mapFields(value, redactTexts) : value;
}

export function redactStatus(status: unknown): unknown {
  if (!isFields(status)) return HIDDEN;
  const { serviceProblems, warnings } = status;
  const redactWarning = (text: unknown) => {
    const task = readWarnedTask(String(text));
    return task === undefined ? text : `${task}: ${reduceToKind(text)}`;
  };
  return redactTexts({
    ...status,
    ...(Array.isArray(warnings) && { warnings: warnings.map(redactWarning) }),
    ...(isFields(serviceProblems) && { serviceProblems: mapFields(serviceProblems, reduceToKind) }),
  });
}

export function redactHistory(items: unknown): unknown {
  if (!Array.isArray(items)) return HIDDEN;
  return redactTexts(items.map(redactEntry));
}

/** The names of credentials and the addresses of clients identify people. The path of a request is any text. */
function redactEntry(entry: Fields): Fields {
  const { objectKind, via } = entry as Partial<HistoryItem>;
  const isPrivate = objectKind === 'request' || objectKind === 'credential';
  return mapFields(entry, (value, key) => {
    if (via !== undefined && (key === 'by' || key === 'from')) return HIDDEN;
    if (isPrivate && (key === 'name' || key === 'note')) return HIDDEN;
    return objectKind === 'task' && key === 'note' ? publicTaskNote(String(value), HIDDEN) : value;
  });
}

/** Lines that are no JSON objects were not written by the agent's logger, and are left out. */
export function redactLog(text: string): string {
  const lines = text.split('\n').flatMap((line) => {
    const fields = parseJson(line);
    if (!isFields(fields) || typeof fields['msg'] !== 'string') return [];
    const isAboutTask = TASK_FIELDS.some((key) => key in fields);
    const entry = fields['msg'] === RECORD_MESSAGE ? redactEntry(fields) : fields;
    const redacted = mapFields(entry, (value, key) => {
      if (key === 'output' || (isAboutTask && ['err', 'stack', 'target'].includes(key)))
        return HIDDEN;
      if (key === 'url') return String(value).split('?', 1)[0];
      return isAboutTask && LOG_TEXT_FIELDS.includes(key) ? reduceToKind(value) : value;
    });
    return `${printableJson(redactTexts(redacted), 0)}\n`;
  });
  return lines.join('');
}
