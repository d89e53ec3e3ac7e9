/**
 * Converts the node's files of any release. Each conversion is idempotent, and replaces its file atomically. A file that
 * it does not understand stays as it is, for its reader to report.
 */
import { readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import * as z from 'zod';
import { hostAddresses, interfacesToward } from '../agent/host/interfaces.ts';
import { STATE_FILE, swarmSchema } from '../agent/host/state-file.ts';
import { attempt } from '../base/attempt.ts';
import { writeFileAtomically } from '../base/io/atomic-file.ts';
import { readOrEmpty } from '../base/io/read-or-empty.ts';
import { parseJson } from '../base/json.ts';
import { ASSIGNMENTS_NAME } from '../control/dispatch/index.ts';
import { linkNames } from '../dataplane/io/index.ts';
import { readLabel } from '../model/labels.ts';
import { overlayResolvConf, withSecondNameServer } from '../model/resolv-conf.ts';
import { classifyError } from '../model/task-causes.ts';
import { SOCKET_GUARD } from '../previous/socket-guard.ts';
import { inferHome } from './node-home.ts';
import { keepOriginal } from './node-originals.ts';

const statusSchema = z.looseObject({
  error: z.string().optional(),
  causes: z.array(z.string()).optional(),
});

const stateSchema = z.looseObject({
  swarm: swarmSchema.extend({ otherInterfaces: z.array(z.string()).optional() }),
});

const journalSchema = z.looseObject({ tasks: z.record(z.string(), statusSchema) });

const rowsOf = <Row extends z.ZodType>(row: Row) => z.looseObject({ put: z.array(row) });

/** Does not match the file of a manager with autolock, which only 0.8 and 0.9 have encrypted. */
const assignmentsSchema = z.looseObject({
  nodes: rowsOf(z.looseObject({ address: z.string(), restartGraceMs: z.number().optional() })),
  tasks: rowsOf(
    z.looseObject({
      status: statusSchema,
      spec: z.looseObject({ container: z.looseObject({ env: z.array(z.string()).optional() }) }),
    }),
  ).optional(),
});

const containersSchema = z.object({
  containers: z.array(
    z.object({ resolver: z.object({ path: z.string(), before: z.string() }).optional() }),
  ),
});

const taskRecordSchema = z.looseObject({
  command: z.looseObject({ limits: z.array(z.unknown()).optional() }),
});

export function convertNodeFiles(dataDir: string, uplinks: readonly string[]): void {
  convert(dataDir, STATE_FILE, stateSchema, (state) => {
    const { swarm } = state;
    const nodes = read(join(dataDir, ASSIGNMENTS_NAME), assignmentsSchema)?.nodes.put;
    const peers = (nodes ?? swarm.managers).map(({ address }) => address);
    state.swarm = inferHome(swarm, {
      addresses: hostAddresses(),
      links: linkNames(undefined),
      uplinks,
      findExits: () => interfacesToward(peers, swarm.advertise.address),
    });
  });
  convert(dataDir, 'tasks.json', journalSchema, ({ tasks }) => {
    for (const status of Object.values(tasks)) addCauses(status);
  });
  convert(dataDir, ASSIGNMENTS_NAME, assignmentsSchema, ({ nodes, tasks }) => {
    // Release 0.1 had no such setting.
    for (const node of nodes.put) node.restartGraceMs ??= readLabel('shoal.restart-grace');
    for (const { status, spec } of tasks?.put ?? []) {
      addCauses(status);
      if (spec.container.env?.[0] === SOCKET_GUARD) spec.container.env.shift();
    }
  });
  convertResolvers(dataDir);
  convertTaskRecords(dataDir);
}

function read<Schema extends z.ZodType>(
  path: string,
  schema: Schema,
): z.output<Schema> | undefined {
  return schema.safeParse(parseJson(readOrEmpty(path))).data;
}

/** @param change Edits the file's value in place. Nothing is written if it stays the same. */
function convert<Schema extends z.ZodType>(
  dataDir: string,
  name: string,
  schema: Schema,
  change: (value: z.output<Schema>) => void,
): void {
  const path = join(dataDir, name);
  const value = read(path, schema);
  if (value === undefined) return;
  const before = structuredClone(value);
  change(value);
  if (isDeepStrictEqual(value, before)) return;
  keepOriginal(dataDir, name);
  writeFileAtomically(path, `${JSON.stringify(value)}\n`);
}

/** Before 0.9 an error had only its text. */
function addCauses(status: z.output<typeof statusSchema>): void {
  if (status.error !== undefined) status.causes ??= classifyError(status.error);
}

/** Release 0.5 gave a connected container a resolv.conf with 127.0.0.11, which would now pass for the engine's own. */
function convertResolvers(dataDir: string): void {
  const containers = read(join(dataDir, 'containers.json'), containersSchema)?.containers ?? [];
  for (const { path, before } of containers.flatMap(({ resolver }) => resolver ?? [])) {
    const text = readOrEmpty(path);
    // Written in place: the file is bind-mounted into the container.
    if (text === overlayResolvConf(before)) writeFileSync(path, withSecondNameServer(text));
  }
}

/** The first host tasks had no resource limits in their records. Nothing is lost, so no original is kept. */
function convertTaskRecords(dataDir: string): void {
  const parent = join(dataDir, 'host', 'tasks');
  for (const id of attempt(() => readdirSync(parent)) ?? []) {
    const path = join(parent, id, 'task.json');
    const record = read(path, taskRecordSchema);
    if (record === undefined || record.command.limits !== undefined) continue;
    writeFileAtomically(
      path,
      JSON.stringify({ ...record, command: { ...record.command, limits: [] } }),
    );
  }
}
