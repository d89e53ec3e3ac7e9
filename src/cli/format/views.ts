import { compareNames } from '../../base/compare-names.ts';
import { formatSpan } from '../../base/duration.ts';
import { formatHost } from '../../base/host-port.ts';
import { isBuiltImage } from '../../model/image-name.ts';
import { readLabel } from '../../model/labels.ts';
import { PATH_LABELS } from '../../model/path-status.ts';
import { isImageProgress, readReason, readUnready } from '../../model/task-reasons.ts';
import type {
  BlobCollection,
  BlobJson,
  InfoJson,
  NetworkJson,
  NodeJson,
  PortsJson,
  ServiceJson,
  TaskJson,
} from '../client/docker-json.ts';
import type { ListView } from './list.ts';
import { formatDueTime } from './runs.ts';
import { ago, formatGoTime, shortId, titleCase } from './units.ts';

// These views have the fields and default columns of docker's lists.

const tableOf = (...names: readonly string[]) => names.map((name) => `{{.${name}}}`).join('\t');

/** `ManagerStatus` becomes the line `manager_status: {{.ManagerStatus}}`. */
function rawOf(idKey: string, ...names: readonly string[]): string {
  const keyOf = (name: string) => name.replace(/\B[A-Z]/g, '_$&').toLowerCase();
  return `${idKey}: {{.ID}}\n${names.map((name) => `${keyOf(name)}: {{.${name}}}\n`).join('')}`;
}

const joinLabels = (labels: Readonly<Record<string, string>> | null | undefined) =>
  Object.entries(labels ?? {})
    .map(([key, value]) => `${key}=${value}`)
    .join(',');

/** Twelve digits of a built image's tag remain, as of an image's id. */
const shortBuiltImage = (image: string) => (isBuiltImage(image) ? image.slice(0, -52) : image);

const formatPort = (port: PortsJson[number]) =>
  `*:${port.PublishedPort}->${port.TargetPort}/${port.Protocol}`;

/** Drops the digest and the default registry of an image that has a tag. */
function shortImage(image: string): string {
  const [name = ''] = image.split('@');
  if (!name.includes(':', name.lastIndexOf('/'))) return image;
  return name.replace(/^(?:index\.)?docker\.io\/(?:library\/(?![^/]*\/))?/, '');
}

const MODES = {
  Replicated: 'replicated',
  Global: 'global',
  ReplicatedJob: 'replicated job',
  GlobalJob: 'global job',
};

function replicasOf({ ServiceStatus, Spec: { Mode, TaskTemplate } }: ServiceJson): string {
  const { RunningTasks = 0, DesiredTasks = 0, CompletedTasks = 0 } = ServiceStatus ?? {};
  const counts = `${RunningTasks}/${DesiredTasks}`;
  const total = Mode.ReplicatedJob?.TotalCompletions ?? DesiredTasks + CompletedTasks;
  if (Mode.ReplicatedJob || Mode['GlobalJob'])
    return `${counts} (${CompletedTasks}/${total} completed)`;
  const most = Mode.Replicated && TaskTemplate.Placement?.MaxReplicas;
  return most ? `${counts} (max ${most} per node)` : counts;
}

/** Lists the ports of the ingress mode, with neighbours joined: `*:8080-8081->80-81/tcp`. */
function portRanges({ Endpoint, Spec }: ServiceJson): string {
  // The first floating address stands for all, as it does in `shoal status`.
  const [address] = readLabel('shoal.address', Spec.Labels ?? {}) ?? [];
  const site = readLabel('shoal.site', Spec.Labels ?? {});
  const where = address === undefined ? (site?.value ?? '*') : formatHost(address);
  const sorted = (Endpoint?.Ports ?? [])
    .filter(({ PublishMode, PublishedPort }) => PublishMode !== 'host' && PublishedPort)
    .map((port) => ({ ...port, PublishedPort: port.PublishedPort ?? 0 }))
    .sort((a, b) => compareNames(a.Protocol, b.Protocol) || a.PublishedPort - b.PublishedPort);
  const ranges: { first: (typeof sorted)[number]; last: (typeof sorted)[number] }[] = [];
  for (const port of sorted) {
    const range = ranges.at(-1);
    const targetStep = port.TargetPort - (range?.last.TargetPort ?? 0);
    const continues =
      range?.last.Protocol === port.Protocol &&
      port.PublishedPort === range.last.PublishedPort + 1 &&
      (targetStep === 1 || (targetStep === 0 && range.first.TargetPort === port.TargetPort));
    if (continues) range.last = port;
    else ranges.push({ first: port, last: port });
  }
  const span = (from: number, to: number) => (from === to ? from : `${from}-${to}`);
  return ranges
    .map(({ first, last }) => {
      const published = span(first.PublishedPort, last.PublishedPort);
      return `${where}:${published}->${span(first.TargetPort, last.TargetPort)}/${first.Protocol}`;
    })
    .join(', ');
}

export const SERVICE_VIEW: ListView<ServiceJson> = {
  columns: {
    ID: ['ID', ({ ID }) => shortId(ID)],
    Name: ['NAME', ({ Spec }) => Spec.Name],
    Mode: [
      'MODE',
      ({ Spec }) => Object.entries(MODES).find(([key]) => key in Spec.Mode)?.[1] ?? '',
    ],
    Replicas: ['REPLICAS', replicasOf],
    Image: ['IMAGE', ({ Spec }) => shortImage(Spec.TaskTemplate.ContainerSpec.Image)],
    Ports: ['PORTS', portRanges],
  },
  table: tableOf('ID', 'Name', 'Mode', 'Replicas', 'Image', 'Ports'),
  raw: rawOf('id', 'Name', 'Mode', 'Replicas', 'Image', 'Ports'),
  // Docker shortens these. Whole ids compare equal to those that `create` and `inspect` print.
  id: ({ ID }) => ID,
};

const ERROR_CHARS = 30;
const TASK_FIELDS = ['Name', 'Image', 'Node', 'DesiredState', 'CurrentState', 'Error', 'Ports'];

export interface TaskViewOptions {
  /** These map the ids of services and nodes to names. */
  readonly services: ReadonlyMap<string, string>;
  readonly nodes: ReadonlyMap<string, string>;
  readonly nowMs: number;
  readonly truncate: boolean;
  /** A table indents the earlier tasks of a slot below its newest. */
  readonly indent: boolean;
  /** These map the ids of scheduled jobs to their time zones. */
  readonly timezones?: ReadonlyMap<string, string | undefined>;
}

export function viewTasks(tasks: readonly TaskJson[], options: TaskViewOptions) {
  const { services, nodes, nowMs, truncate, indent, timezones } = options;
  const nameOf = ({ ServiceID, Slot, NodeID = '' }: TaskJson) =>
    `${services.get(ServiceID) ?? ServiceID}.${Slot || NodeID}`;
  // A task that has resumed is older than its failed successor.
  const rankOf = ({ DesiredState }: TaskJson) => Number(DesiredState === 'shutdown');
  const sorted = tasks.toSorted(
    (a, b) =>
      compareNames(nameOf(a), nameOf(b)) ||
      rankOf(a) - rankOf(b) ||
      Date.parse(b.CreatedAt) - Date.parse(a.CreatedAt),
  );
  const newest = new Map(sorted.toReversed().map((task) => [nameOf(task), task]));
  const prefixOf = (task: TaskJson) => (indent && newest.get(nameOf(task)) !== task ? ' \\_ ' : '');
  const errorOf = ({ Status: { Err, State, Message } }: TaskJson) => {
    const text =
      Err || (readReason('heldDown', Message) ? Message : readUnready(State, Message)) || '';
    const isCut = truncate && text.length > ERROR_CHARS;
    return text && `"${isCut ? `${text.slice(0, ERROR_CHARS - 1)}…` : text}"`;
  };
  const stateOf = ({ Status: { State, Timestamp, Message = '' }, NextAttemptAt }: TaskJson) => {
    if (State === 'preparing' && isImageProgress(Message)) return `Preparing: ${Message}`;
    const waitMs = Date.parse(NextAttemptAt ?? '') - nowMs;
    const next = waitMs > 0 ? `, next attempt in ${formatSpan(waitMs)}` : '';
    return titleCase(`${State} ${ago(Timestamp, nowMs)}`) + next;
  };
  const portsOf = ({ Status }: TaskJson) =>
    (Status.PortStatus?.Ports ?? []).map(formatPort).join(',');
  const shorten = (image: string) => shortImage(shortBuiltImage(image));
  const hasRuns = tasks.some(({ DueAt }) => DueAt !== undefined);
  const runOf = ({ DueAt, ServiceID }: TaskJson) =>
    DueAt === undefined ? '' : formatDueTime(DueAt, timezones?.get(ServiceID));
  const view: ListView<TaskJson> = {
    columns: {
      ID: ['ID', ({ ID }) => (truncate ? shortId(ID) : ID)],
      Name: ['NAME', (task) => prefixOf(task) + nameOf(task)],
      Image: [
        'IMAGE',
        ({ Spec }) => (truncate ? shorten : String)(Spec.ContainerSpec?.Image ?? ''),
      ],
      Node: ['NODE', ({ NodeID = '' }) => nodes.get(NodeID) || NodeID],
      DesiredState: ['DESIRED STATE', ({ DesiredState }) => titleCase(DesiredState)],
      CurrentState: ['CURRENT STATE', stateOf],
      Error: ['ERROR', errorOf],
      Ports: ['PORTS', portsOf],
      ...(hasRuns && { Run: ['RUN', runOf] }),
    },
    table: tableOf('ID', ...TASK_FIELDS, ...(hasRuns ? ['Run'] : [])),
    raw: rawOf('id', ...TASK_FIELDS),
  };
  return { view, sorted };
}

function pathsOf({ Description, Status }: NodeJson): string {
  const labels = Status.State === 'ready' ? Description.Engine?.Labels : undefined;
  return Object.entries(PATH_LABELS)
    .flatMap(([kind, key]) => (labels?.[key] ? `${kind}: ${labels[key]}` : []))
    .join('; ');
}

/** The field `Paths` and its column exist only if a node's paths are not all direct, or if `format` names it. */
export function viewNodes(
  nodes: readonly NodeJson[],
  info: InfoJson,
  format = '',
): ListView<NodeJson> {
  const hasPaths = format.includes('.Paths') || nodes.some((node) => pathsOf(node) !== '');
  const tlsStatusOf = ({ Description: { TLSInfo } }: NodeJson) => {
    const wanted = info.Swarm.Cluster?.TLSInfo;
    if (!wanted?.TrustRoot || !TLSInfo?.TrustRoot) return 'Unknown';
    const isCurrent =
      wanted.TrustRoot === TLSInfo.TrustRoot &&
      wanted.CertIssuerPublicKey === TLSInfo.CertIssuerPublicKey;
    return isCurrent ? 'Ready' : 'Needs Rotation';
  };
  const managerStatusOf = ({ ManagerStatus: status }: NodeJson) =>
    status?.Leader ? 'Leader' : titleCase(status?.Reachability ?? '');
  const fields = ['Hostname', 'Status', 'Availability', 'ManagerStatus'];
  return {
    columns: {
      ID: ['ID', ({ ID }) => ID],
      Self: ['', ({ ID }) => ID === info.Swarm.NodeID],
      Hostname: ['HOSTNAME', ({ Description }) => Description.Hostname ?? ''],
      Status: ['STATUS', ({ Status }) => titleCase(Status.State)],
      Availability: ['AVAILABILITY', ({ Spec }) => titleCase(Spec.Availability)],
      ManagerStatus: ['MANAGER STATUS', managerStatusOf],
      EngineVersion: ['ENGINE VERSION', (node) => node.Description.Engine?.EngineVersion ?? ''],
      TLSStatus: ['TLS STATUS', tlsStatusOf],
      ...(hasPaths && { Paths: ['PATHS', pathsOf] }),
    },
    table: `{{.ID}} {{if .Self}}*{{else}} {{end}}\t${tableOf(...fields, 'EngineVersion', ...(hasPaths ? ['Paths'] : []))}`,
    raw: rawOf('node_id', ...fields),
  };
}

export const viewNetworks = (truncate: boolean): ListView<NetworkJson> => ({
  columns: {
    ID: ['NETWORK ID', ({ Id }) => (truncate ? shortId(Id) : Id)],
    Name: ['NAME', ({ Name }) => Name],
    Driver: ['DRIVER', ({ Driver }) => Driver],
    Scope: ['SCOPE', ({ Scope }) => Scope],
    IPv4: ['IPV4', ({ EnableIPv4 = true }) => String(EnableIPv4)],
    IPv6: ['IPV6', ({ EnableIPv6 = false }) => String(EnableIPv6)],
    Internal: ['INTERNAL', ({ Internal = false }) => String(Internal)],
    Labels: ['LABELS', ({ Labels }) => joinLabels(Labels)],
    CreatedAt: ['CREATED AT', ({ Created }) => (Created ? formatGoTime(Created) : '')],
  },
  table: tableOf('ID', 'Name', 'Driver', 'Scope'),
  raw: rawOf('network_id', 'Name', 'Driver', 'Scope'),
  labels: ({ Labels }) => Labels,
});

export const STACK_VIEW: ListView<{ readonly Name: string; readonly Services: number }> = {
  columns: {
    Name: ['NAME', ({ Name }) => Name],
    Services: ['SERVICES', ({ Services }) => String(Services)],
  },
  table: tableOf('Name', 'Services'),
};

export const viewBlobs = (kind: BlobCollection, nowMs: number): ListView<BlobJson> => ({
  columns: {
    ID: ['ID', ({ ID }) => ID],
    Name: ['NAME', ({ Spec }) => Spec.Name],
    ...(kind === 'secrets' && { Driver: ['DRIVER', ({ Spec }) => Spec.Driver?.Name ?? ''] }),
    CreatedAt: ['CREATED', ({ CreatedAt = '' }) => ago(CreatedAt, nowMs)],
    UpdatedAt: ['UPDATED', ({ UpdatedAt = '' }) => ago(UpdatedAt, nowMs)],
    Labels: ['LABELS', ({ Spec }) => joinLabels(Spec.Labels)],
  },
  table: tableOf('ID', 'Name', ...(kind === 'secrets' ? ['Driver'] : []), 'CreatedAt', 'UpdatedAt'),
  labels: ({ Spec }) => Spec.Labels,
});
