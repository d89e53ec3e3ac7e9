// A service pins one image, and an image has one platform. These functions choose it.

import { addCount } from '../../../base/collections.ts';
import { type NodeJson, toConstrainedNode } from '../../../cli/client/docker-json.ts';
import { specError } from '../../../cli/error.ts';
import { architectures, parsePlacement, satisfies } from '../../../model/constraint.ts';

/** Returns `linux/arm64` for `linux/arm64/v8`. */
export const withoutVariant = (platform: string) =>
  platform
    .split('/', 2)
    .map((part) => architectures(part).at(-1))
    .join('/');

const platformOfNode = ({ Description: { Platform } }: NodeJson) =>
  withoutVariant(`${Platform?.OS}/${Platform?.Architecture}`);

/** Counts the nodes of each platform that satisfy the constraints, or all nodes if none does yet. */
export function countPlatforms(
  nodes: readonly NodeJson[],
  constraints: readonly string[] = [],
): ReadonlyMap<string, number> {
  const parsed = parsePlacement({ constraints, needsLabels: true });
  const required = typeof parsed === 'string' ? [] : parsed.filter(({ isSoft }) => !isSoft);
  // A node that has not connected yet has no platform.
  const known = nodes.filter(({ Description }) => Description.Platform?.Architecture);
  const eligible = known.filter((node) =>
    required.every((constraint) => satisfies(toConstrainedNode(node), constraint)),
  );
  const counts = new Map<string, number>();
  for (const node of eligible.length > 0 ? eligible : known) addCount(counts, platformOfNode(node));
  return counts;
}

/**
 * Chooses the platform of most nodes. The present platform stays while a node has it, so that a new node moves no task.
 *
 * @param allowed An empty list allows all platforms.
 * @throws CliError CLI_SPEC if no node has an allowed platform.
 */
export function choosePlatform(
  counts: ReadonlyMap<string, number>,
  allowed: readonly string[],
  present: string | undefined,
): string {
  const score = (platform: string) => {
    const count = counts.get(withoutVariant(platform)) ?? 0;
    return count > 0 && withoutVariant(platform) === present ? Number.MAX_SAFE_INTEGER : count;
  };
  const all = [...counts.keys()].toSorted();
  const [best] = (allowed.length > 0 ? allowed : all)
    .filter((platform) => score(platform) > 0)
    .toSorted((a, b) => score(b) - score(a));
  if (best !== undefined) return best;
  throw specError(
    '',
    `the nodes are ${all.join(' and ')}, not ${allowed.join(' or ')}: change or remove the platform`,
  );
}
