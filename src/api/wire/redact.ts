/** Removes from Docker's JSON what only admins and the deployers of a stack may read (ADR 66). */
import { type Caller, mayChangeStack } from '../../model/access.ts';
import { isHashLabel } from '../../model/labels.ts';
import { NAMESPACE_LABEL } from '../../model/service-model.ts';
import type { Labels } from '../../model/swarm-model.ts';
import { badRequest } from './errors.ts';
import { asObject, asTexts } from './json-values.ts';

export const REDACTION_MARK = '(hidden-by-shoal)';

const isMap = (value: unknown) => asObject(value) === value;

const mapValues = (map: unknown, change: (value: unknown, key: string) => unknown) =>
  Object.fromEntries(Object.entries(asObject(map)).map(([key, one]) => [key, change(one, key)]));

const redactVariable = (entry: string) =>
  entry.includes('=') ? `${entry.slice(0, entry.indexOf('='))}=${REDACTION_MARK}` : entry;

/**
 * Hides the values of the environment, and of the options of log and volume drivers, which hold tokens and passwords.
 * An image loses its layers, whose digests prove that a client has the image, and its last step with the build's arguments.
 *
 * @param value A spec, or an engine's answer about containers, images, volumes or plugins.
 */
export function redact(value: unknown, key = '', parentKey = ''): unknown {
  if (Array.isArray(value))
    return key === 'Env' ? asTexts(value).map(redactVariable) : value.map((one) => redact(one));
  if (!isMap(value)) return isHashLabel(key) ? REDACTION_MARK : value;
  if (key === 'RootFS' || key === 'ContainerConfig') return {};
  if (key === 'Options' || (key === 'Config' && parentKey === 'LogConfig'))
    return mapValues(value, () => REDACTION_MARK);
  return mapValues(value, (member, name) => redact(member, name, key));
}

/** @param labels The labels of a service, network, secret or config. */
export const isOwnObject = (caller: Caller, labels: Labels): boolean =>
  mayChangeStack(caller, labels[NAMESPACE_LABEL]);

/** Returns the labels of a service as the caller may see them. Filters must compare these. */
export const showLabels = (caller: Caller, labels: Labels): Labels =>
  isOwnObject(caller, labels) ? labels : (redact(labels) as Labels);

/** Returns the JSON of a service's spec as the caller may see it. */
export const showSpec = (caller: Caller, spec: { readonly Labels: Labels }): unknown =>
  isOwnObject(caller, spec.Labels) ? spec : redact(spec);

/** Podman and older Docker engines report the URL of their proxy with its password. */
export const redactProxyLogins = (info: unknown): unknown =>
  mapValues(info, (value, key) =>
    /^Https?Proxy$/i.test(key) && String(value).includes('@') ? REDACTION_MARK : value,
  );

/** @throws ApiError API_BAD_REQUEST, also for an admin: the mark would replace the real value. */
export function assertNotRedacted(spec: object): void {
  if (JSON.stringify(spec).includes(REDACTION_MARK))
    throw badRequest(
      `the spec contains the redacted value '${REDACTION_MARK}', because it was read without permission to see it: supply the real values`,
    );
}
