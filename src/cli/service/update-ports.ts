/** Applies `--publish-rm` and `--publish-add` to a service's ports. */
import type { Json } from '../client/docker-json.ts';
import { parseFields, publishOf } from './values.ts';

const targetOf = (port: Json) => `${port['TargetPort']}/${port['Protocol'] ?? 'tcp'}`;
const modeOf = (port: Json) => port['PublishMode'] || 'ingress';
const modeKey = (port: Json) => `${targetOf(port)} ${modeOf(port)}`;
const mappingKey = (port: Json) => `${port['PublishedPort'] || 0}:${targetOf(port)}`;

/**
 * As in the docker CLI, a port is removed by its target, protocol and mode. Docker's default mode is `ingress`; here a
 * value without a mode has that of the port with its published number, and otherwise matches both modes.
 *
 * An added port replaces those with its target that have the same mode or the same published number.
 */
export function updatePorts(
  ports: readonly Json[],
  remove: readonly string[] = [],
  add: readonly string[] = [],
): Json[] {
  const byMapping = new Map(
    ports.filter((port) => port['PublishedPort']).map((port) => [mappingKey(port), port]),
  );
  const removed = remove.flatMap((value) => {
    const hasMode = value.includes('=') && new Map(parseFields(value, '--publish')).has('mode');
    return publishOf(value).map((port) => {
      const named = hasMode ? port : byMapping.get(mappingKey(port));
      return named ? modeKey(named) : targetOf(port);
    });
  });
  const added = add.flatMap(publishOf);
  const dropped = new Set([...removed, ...added.map(modeKey), ...added.map(mappingKey)]);
  const isKept = (port: Json) =>
    ![targetOf, modeKey, mappingKey].some((key) => dropped.has(key(port)));
  return [...ports.filter(isKept), ...added];
}

/** Returns the remedy for a value of `--publish-rm` that matches no port. */
export function describePorts(ports: readonly Json[], value: string): string {
  if (ports.length === 0) return 'the service publishes no port';
  const wanted = new Set(publishOf(value).map(targetOf));
  const similar = ports.find((port) => wanted.has(targetOf(port)));
  if (similar) return `${targetOf(similar)} is published with mode=${modeOf(similar)}`;
  const targets = [...new Set(ports.map(targetOf))];
  return `give the port inside the task, not the published one (${targets.slice(0, 10).join(', ')})`;
}
