/** The registry and the adjustable clock, which both worlds of `life` give their hosts. */
import { join } from 'node:path';
import { packageRoot } from '../../../src/base/io/package-root.ts';
import { must } from '../../e2e/support/process.ts';
import { LAPTOP, REGISTRY } from './names.ts';

export const [REGISTRY_NAME = ''] = REGISTRY.split(':');

/** Writes `clock-offset.so`. */
export async function compileClockLibrary(folder: string): Promise<void> {
  const source = join(packageRoot(), 'bench/load/clock-offset.c');
  await must(['cc', '-O2', '-shared', '-fPIC', source, '-o', `${folder}/clock-offset.so`]);
}

/** Writes `registry.pem` and `registry.key`. The certificate outlasts any stepped clock. */
export async function createRegistryCertificate(folder: string): Promise<void> {
  await must([
    ...['openssl', 'req', '-x509', '-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256'],
    ...['-nodes', '-subj', '/CN=images', '-addext', `subjectAltName=DNS:${REGISTRY_NAME}`],
    ...['-days', '3650', '-keyout', `${folder}/registry.key`, '-out', `${folder}/registry.pem`],
  ]);
}

/** Returns the script that runs the registry in the laptop's network. */
export const startRegistry = (folder: string) => `cd ${folder}
  echo '{version: 0.1, log: {level: error, accesslog: {disabled: true}}, storage: {filesystem: {rootdirectory: registry}},
    http: {addr: "${LAPTOP}:5000", tls: {certificate: registry.pem, key: registry.key}}}' >registry.yml
  exec docker-registry serve registry.yml`;
