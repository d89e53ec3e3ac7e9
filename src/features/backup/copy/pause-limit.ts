/** Keeps a pause shorter than what the writers' health checks tolerate, because an unhealthy task is replaced. */
import * as z from 'zod';
import type { AgentParts } from '../../../agent/swarm/node-feature.ts';
import { requestJson, type Upstream } from '../../../api/index.ts';
import { cleanPath, isBelow } from '../../../base/paths.ts';
import { listWrites, toMounting } from '../../../model/pins.ts';
import { type HealthConfig, isTerminal } from '../../../model/service-model.ts';
import { limitPauseMs } from './core/health.ts';
import type { CopySource } from './core/messages.ts';

const containersJson = z.array(
  z.object({
    Id: z.string(),
    Mounts: z
      .array(
        z.object({
          Name: z.string().optional(),
          Source: z.string().optional(),
          RW: z.boolean().optional(),
        }),
      )
      .nullish(),
  }),
);
const nanoseconds = z.number().catch(0);
const inspectedJson = z.object({
  Config: z.object({
    Healthcheck: z.object({
      Test: z.array(z.string()),
      Interval: nanoseconds,
      Timeout: nanoseconds,
      Retries: z.number().catch(0),
    }),
  }),
});

/** Only the engine knows the health check of an image. */
async function listEngineChecks(engine: Upstream, isData: (source: string) => boolean) {
  const checks: HealthConfig[] = [];
  const listed = await requestJson(engine, { path: '/containers/json' });
  for (const { Id } of containersJson
    .parse(listed.json)
    .filter(({ Mounts }) =>
      Mounts?.some(({ Name, Source = '', RW }) => RW !== false && isData(Name || Source)),
    )) {
    const { json } = await requestJson(engine, { path: `/containers/${Id}/json` });
    const check = inspectedJson.safeParse(json).data?.Config.Healthcheck;
    if (check === undefined) continue;
    const [intervalMs, timeoutMs] = [check.Interval / 1e6, check.Timeout / 1e6];
    checks.push({ test: check.Test, intervalMs, timeoutMs, retries: check.Retries });
  }
  return checks;
}

export async function findPauseLimit(
  { node, engine }: Pick<AgentParts, 'node' | 'engine'>,
  sources: readonly (Pick<CopySource, 'path'> & { readonly source?: string })[],
): Promise<number> {
  /** @param source A path, or the name of a volume. */
  const isData = (source: string) =>
    sources.some(({ path, source: own }) =>
      source.startsWith('/')
        ? isBelow(cleanPath(source), cleanPath(path))
        : own === source || path.endsWith(`/${source}/_data`),
    );
  const ofTasks = (node.active?.assignments.tasks ?? [])
    .filter((task) => !isTerminal(task.status.state))
    .filter((task) => listWrites(toMounting(task), task.slot).some(isData))
    .flatMap(({ spec }) => spec.container.health ?? []);
  const ofEngine = engine && !engine.isUnreachable ? await listEngineChecks(engine, isData) : [];
  return limitPauseMs([...ofTasks, ...ofEngine]);
}
