/** Reads the applications in `stacks/`. docs/internals/apps.md describes the format. */
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { parse } from 'yaml';
import * as z from 'zod';
import { packageRoot } from '../../src/base/io/package-root.ts';

const STACKS = join(packageRoot(), 'test/apps/stacks');

const servicesSchema = z.record(
  z.string(),
  z.looseObject({
    image: z.string().optional(),
    volumes: z.array(z.unknown()).optional(),
    deploy: z.looseObject({ labels: z.record(z.string(), z.unknown()).optional() }).optional(),
  }),
);
const composeSchema = z.looseObject({
  services: servicesSchema,
  secrets: z.record(z.string(), z.looseObject({ external: z.literal(true) })).optional(),
});
const appSchema = z.strictObject({
  group: z.string(),
  redundant: z.boolean(),
  fullRestart: z.boolean().default(false),
  shoalOnly: z.boolean().default(false),
  client: z.strictObject({
    functions: z.string().default(''),
    write: z.string(),
    read: z.string(),
    verify: z.string(),
  }),
  goodUpdate: servicesSchema,
  badUpdate: servicesSchema,
});

export type Compose = z.infer<typeof composeSchema>;
export type Release = 'first' | 'good' | 'bad';

export interface App extends z.infer<typeof appSchema> {
  readonly name: string;
  /** Contains `compose.yml` and the files that it references. */
  readonly dir: string;
  readonly releases: Readonly<Record<Release, Compose>>;
}

export const readYaml = (path: string): unknown =>
  parse(readFileSync(path, 'utf8'), { merge: true });

const isMap = (value: unknown): value is Record<string, unknown> =>
  typeof value === 'object' && value !== null && !Array.isArray(value);

/** Merges maps recursively, and replaces everything else. */
function merge(base: unknown, patch: unknown): unknown {
  if (!isMap(base) || !isMap(patch)) return patch;
  const changed = Object.entries(patch).map(([key, value]) => [key, merge(base[key], value)]);
  return { ...base, ...Object.fromEntries(changed) };
}

function readApp(name: string): App {
  const own = join(STACKS, name);
  const app = appSchema.parse(readYaml(join(own, 'app.yml')));
  const dir = existsSync(join(own, 'compose.yml')) ? own : join(packageRoot(), 'examples', name);
  const first = composeSchema.parse(readYaml(join(dir, 'compose.yml')));
  const good = composeSchema.parse(merge(first, { services: app.goodUpdate }));
  const bad = composeSchema.parse(merge(good, { services: app.badUpdate }));
  return { ...app, name, dir, releases: { first, good, bad } };
}

/** @param words Names of applications or groups. An empty list selects everything. */
export function selectApps(words: readonly string[] = []): App[] {
  const apps = readdirSync(STACKS).sort().map(readApp);
  const known = new Set(apps.flatMap(({ name, group }) => [name, group]));
  for (const word of words)
    if (!known.has(word))
      throw new Error(`unknown application or group '${word}': use ${[...known].join(', ')}`);
  return apps.filter(
    ({ name, group }) => words.length === 0 || words.includes(name) || words.includes(group),
  );
}

/** Returns the service definitions of all releases. */
export const listServices = (apps: readonly App[]): Compose['services'][string][] =>
  apps
    .flatMap(({ releases }) => Object.values(releases))
    .flatMap(({ services }) => Object.values(services));
