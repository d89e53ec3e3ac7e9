/**
 * Recognizes services that are members of one cluster, such as `minio1` to `minio4`. Members may need each other to
 * become ready, so they can reach each other's starting tasks, which other clients cannot (ADR 102).
 */
import { isHostImage } from './host-image.js';
import { shortImageName } from './image-name.js';
import { NAMESPACE_LABEL, type ServiceSpec } from './service-model.js';

/** Bounds the work for one flow. More services of one kind are rather tenants than a cluster. */
const MEMBERS_MAX = 64;
const PROGRAM_CHARS_MAX = 64;

const withoutNumbers = (text: string) => text.replace(/\d+/g, '#');

/**
 * Returns a key that is equal for the members of a cluster: services of one stack that run the same program, and either
 * all define a health check, or have names that differ only in numbers. The names cover checks that only the image defines.
 *
 * Tags are ignored because members are upgraded one by one, and numbers because a built image is named after its service.
 */
export function deriveMemberKey({ name, labels, mode, task }: ServiceSpec): string | undefined {
  const { image, command = [], args = [], health } = task.container;
  const isChecked = (health?.test?.[0] ?? 'NONE') !== 'NONE' || 'shoal.check' in labels;
  if (mode.kind.endsWith('-job') || !(isChecked || /\d/.test(name))) return undefined;
  const program = isHostImage(image) ? (command[0] ?? args[0] ?? '') : shortImageName(image);
  return [
    labels[NAMESPACE_LABEL] ?? '',
    withoutNumbers(program.slice(-PROGRAM_CHARS_MAX)),
    isChecked ? '' : withoutNumbers(name),
  ].join(' ');
}

/** @param count The number of services on one network that have the same key. */
export const formsCluster = (count: number): boolean => count > 1 && count <= MEMBERS_MAX;
