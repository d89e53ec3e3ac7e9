import { asObject, type JsonValue } from '../wire/json-values.ts';
import { compareApiVersions } from './version.ts';

/** Fields of `GET /info`, by the first API version that omits them. */
const REMOVED = {
  '1.49': [
    'RegistryConfig.AllowNondistributableArtifactsCIDRs',
    'RegistryConfig.AllowNondistributableArtifactsHostnames',
    'ContainerdCommit.Expected',
    'RuncCommit.Expected',
    'InitCommit.Expected',
  ],
  '1.50': ['BridgeNfIptables', 'BridgeNfIp6tables'],
  '1.52': ['KernelMemoryTCP'],
};

/** Removes the fields that the client's API version no longer has. */
export function infoForVersion(info: unknown, version: string): JsonValue {
  return Object.entries(REMOVED)
    .flatMap(([since, paths]) => (compareApiVersions(version, since) >= 0 ? paths : []))
    .reduce((rest, path) => without(rest, path.split('.')), asObject(info));
}

function without(json: JsonValue, [name = '', ...below]: readonly string[]): JsonValue {
  const { [name]: member, ...others } = json;
  if (below.length === 0) return others;
  return member == null ? json : { ...json, [name]: without(asObject(member), below) };
}
