/** Reports the variables that make an image reference invalid, such as an empty `TAG` in `web:${TAG}`. */
import { isImageReference } from '../../model/image-reference.ts';
import { specError } from '../error.ts';
import type { Variables } from './interpolate.ts';
import { isTree, type Tree } from './merge.ts';
import type { ComposeFile } from './model.ts';

/** A variable without a default. */
const REFERENCE = /\$(?:\{(\w+)\}|(\w+))/g;

export interface IncompleteImage {
  readonly service: string;
  /** The result of the interpolation. */
  readonly image: string;
  readonly variable: string;
}

/** Compares the services of one file before and after their interpolation. */
export function listIncompleteImages(raw: Tree, after: Tree, variables: Variables) {
  const imageOf = (service: unknown) => (isTree(service) ? service['image'] : undefined);
  return Object.entries(raw).flatMap(([service, written]): IncompleteImage | [] => {
    const [template, image] = [imageOf(written), imageOf(after[service])];
    if (typeof template !== 'string' || typeof image !== 'string' || isImageReference(image))
      return [];
    const names = Array.from(template.matchAll(REFERENCE), ([, a, b]) => a ?? b ?? '');
    const variable = names.find((name) => !variables(name));
    return variable === undefined ? [] : { service, image, variable };
  });
}

/** @throws CliError CLI_SPEC if such an image remains after overrides and profiles, and no build replaces it. */
export function assertCompleteImages(
  { services }: ComposeFile,
  incomplete: readonly IncompleteImage[],
): void {
  for (const [name, { image = '', build }] of Object.entries(services)) {
    const alike = build === undefined ? incomplete.filter((one) => one.image === image) : [];
    // A service that extends another has that one's image.
    const found =
      alike.findLast(({ service }) => service === name) ?? (image ? alike[0] : undefined);
    if (found === undefined) continue;
    throw specError(
      `services.${name}.image`,
      `variable ${found.variable} has no value, so the image ${image ? `'${image}' is invalid` : 'is empty'}: set the variable in the environment or in .env`,
    );
  }
}
