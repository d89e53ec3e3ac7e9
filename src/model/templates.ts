import { errorMessage } from '../base/error.js';
import {
  type ContainerSpec,
  type Mount,
  type ServiceSpec,
  type TaskObject,
  taskName,
} from './service-model.js';
import type { NodeId, ServiceId, TaskId } from './swarm-model.js';
import { OLD_NODE_GUARD } from './task-socket.js';

export interface TemplateNode {
  readonly id: string;
  readonly hostname: string;
  readonly os: string;
  readonly architecture: string;
}

export type TemplatedTask = Pick<
  TaskObject,
  'id' | 'serviceId' | 'serviceName' | 'serviceLabels' | 'slot' | 'nodeId'
> & { readonly spec: Pick<TaskObject['spec'], 'container'> };

export type TemplateValue =
  | string
  | Readonly<Record<string, string>>
  | { readonly [name: string]: TemplateValue };
/** Returns what an error may say of a part of the template. */
type Quote = (part: string) => string;
export type TemplateFunctions = ReadonlyMap<string, (name: string, quote: Quote) => string>;

/** A few actions that print all labels would otherwise make gigabytes of a small spec. */
const INSERTED_CHARS_MAX = 2 << 20;

const COMMENT = /^\/\*[\s\S]*\*\/$/;
const FIELDS = /^(?:\.[A-Za-z_]\w*)+$/;
const INDEX = /^index\s+(?<fields>(?:\.[A-Za-z_]\w*)+)\s+(?<key>"(?:[^"\\]|\\.)*"|`[^`]*`)$/;
const CALL = /^(?<name>[a-z]+)\s+(?<argument>"(?:[^"\\]|\\.)*"|`[^`]*`)$/;
const LITERAL = /^(?:"(?:[^"\\]|\\.)*"|`[^`]*`)$/;

/** Values of `.Service`, `.Node` and `.Task`, with Docker's field names. */
export function templateContext(task: TemplatedTask, node: TemplateNode): TemplateValue {
  return {
    Service: { ID: task.serviceId, Name: task.serviceName, Labels: task.serviceLabels },
    Node: {
      ID: node.id,
      Hostname: node.hostname,
      Platform: { Architecture: node.architecture, OS: node.os },
    },
    Task: {
      ID: task.id,
      Name: taskName(task),
      Slot: task.slot > 0 ? `${task.slot}` : node.id,
    },
  };
}

/**
 * Expands a subset of Go templates: fields, `index`, string literals and the given functions. As in Go, `{{- … -}}`
 * trims adjacent whitespace.
 *
 * @param secrecy Viewers read the errors of tasks, so those of a `hidden` text have its line in place of a quote.
 * @param budget Characters that actions may still insert; several texts can share it.
 * @throws Error for unsupported or malformed actions.
 */
export function expandTemplate(
  text: string,
  context: TemplateValue,
  functions: TemplateFunctions,
  secrecy: 'hidden' | 'public' = 'hidden',
  budget = { chars: INSERTED_CHARS_MAX },
): string {
  let filled = '';
  let rest = text;
  for (let open = rest.indexOf('{{'); open >= 0; open = rest.indexOf('{{')) {
    const findLine = () => text.slice(0, text.length - rest.length + open).split('\n').length;
    const quote: Quote = (part) => (secrecy === 'public' ? part : `(hidden, line ${findLine()})`);
    const close = rest.indexOf('}}', open + 2);
    if (close < 0) throw new Error(`missing }} after ${quote('{{')}`);
    const action = rest.slice(open + 2, close);
    const trimsBefore = /^-\s/.test(action);
    const tail = action.slice(trimsBefore ? 2 : 0);
    const trimsAfter = /\s-$/.test(tail);
    const body = (trimsAfter ? tail.slice(0, -2) : tail).trim();
    const value = evaluate(body, context, functions, quote);
    budget.chars -= value.length;
    if (budget.chars < 0)
      throw new Error(`templates insert more than ${INSERTED_CHARS_MAX} characters`);
    filled += (trimsBefore ? rest.slice(0, open).trimEnd() : rest.slice(0, open)) + value;
    rest = trimsAfter ? rest.slice(close + 2).trimStart() : rest.slice(close + 2);
  }
  return filled + rest;
}

function evaluate(body: string, context: TemplateValue, known: TemplateFunctions, quote: Quote) {
  if (COMMENT.test(body)) return '';
  if (LITERAL.test(body)) return literal(body, quote);
  if (FIELDS.test(body)) return print(fieldOf(context, body, quote));
  const index = INDEX.exec(body)?.groups;
  if (index !== undefined) {
    const table = fieldOf(context, index['fields'] ?? '', quote);
    if (typeof table === 'string')
      throw new Error(`${quote(`{{${body}}}`)}: the field is not a map`);
    const key = literal(index['key'] ?? '', quote);
    return print(Object.hasOwn(table, key) ? (table[key] ?? '') : '');
  }
  const call = CALL.exec(body)?.groups;
  const run = known.get(call?.['name'] ?? '');
  if (run !== undefined) return run(literal(call?.['argument'] ?? '', quote), quote);
  throw new Error(
    `${quote(`{{${body}}}`)} is not supported: use fields such as {{.Task.Slot}} or {{index .Service.Labels "key"}}`,
  );
}

function literal(quoted: string, quote: Quote): string {
  if (quoted.startsWith('`')) return quoted.slice(1, -1);
  try {
    return JSON.parse(quoted) as string;
  } catch {
    throw new Error(`invalid string ${quote(quoted)}: use \`…\` for a raw string`);
  }
}

function fieldOf(context: TemplateValue, path: string, quote: Quote): TemplateValue {
  let value = context;
  const names = path.slice(1).split('.');
  for (const [at, name] of names.entries()) {
    if (typeof value !== 'string' && Object.hasOwn(value, name)) {
      value = (value as { readonly [name: string]: TemplateValue })[name] ?? '';
    } else if (names[at - 1] === 'Labels') {
      // Missing labels are empty, as in Go.
      return '';
    } else throw new Error(`unknown field ${quote(path)}`);
  }
  return value;
}

/** Formats maps as Go does. */
function print(value: TemplateValue): string {
  if (typeof value === 'string') return value;
  const entries = Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1));
  return `map[${entries.map(([key, one]) => `${key}:${print(one)}`).join(' ')}]`;
}

export function withErrorContext<Result>(what: string, work: () => Result): Result {
  try {
    return work();
  } catch (error) {
    throw new Error(`${what}: ${errorMessage(error)}`, { cause: error });
  }
}

/** @throws Error with Docker's message and the reason. */
export function expandContainer(task: TemplatedTask, node: TemplateNode): ContainerSpec {
  const { container } = task.spec;
  const context = templateContext(task, node);
  const budget = { chars: INSERTED_CHARS_MAX };
  const expand = (text: string) => expandTemplate(text, context, new Map(), 'public', budget);
  const expandHidden = (text: string) => expandTemplate(text, context, new Map(), 'hidden', budget);
  const { env, mounts, hostname } = container;
  return {
    ...container,
    ...(env !== undefined && {
      env: withErrorContext('expanding env failed', () =>
        env.filter((one) => one !== OLD_NODE_GUARD).map((one) => expandVariable(one, expandHidden)),
      ),
    }),
    ...(mounts !== undefined && {
      mounts: withErrorContext('expanding mounts failed', () =>
        mounts.map((one) => expandMount(one, expand)),
      ),
    }),
    ...(hostname !== undefined && {
      hostname: withErrorContext('expanding hostname failed', () => expand(hostname)),
    }),
  };
}

/** Expands the value, not the name. */
function expandVariable(entry: string, expand: (text: string) => string): string {
  const at = entry.indexOf('=');
  const name = entry.slice(0, at);
  return at < 0 ? entry : `${name}=${withErrorContext(name, () => expand(entry.slice(at + 1)))}`;
}

function expandMount(mount: Mount, expand: (text: string) => string): Mount {
  const { source, target, volume } = mount;
  const expandAll = (labels: Readonly<Record<string, string>>) =>
    Object.fromEntries(Object.entries(labels).map(([key, value]) => [key, expand(value)]));
  return {
    ...mount,
    target: expand(target),
    ...(source !== undefined && { source: expand(source) }),
    ...(volume && {
      volume: {
        ...volume,
        ...(volume.labels && { labels: expandAll(volume.labels) }),
        ...(volume.driver && {
          driver: {
            ...volume.driver,
            ...(volume.driver.options && { options: expandAll(volume.driver.options) }),
          },
        }),
      },
    }),
  };
}

/**
 * Validates the templates of a service by expanding them with sample values.
 *
 * @throws Error with Docker's message and the reason.
 */
export function checkTemplates(spec: ServiceSpec): void {
  expandContainer(
    {
      id: 'taskid' as TaskId,
      serviceId: 'serviceid' as ServiceId,
      serviceName: spec.name,
      serviceLabels: spec.labels,
      slot: 1,
      nodeId: 'nodeid' as NodeId,
      spec: spec.task,
    },
    { id: 'nodeid', hostname: 'hostname', os: 'os', architecture: 'architecture' },
  );
}
