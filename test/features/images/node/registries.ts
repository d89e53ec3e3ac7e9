import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer, type RequestListener } from 'node:http';
import { createServer as createSecureServer, type ServerOptions } from 'node:https';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import type { Test } from 'tap';
import { call, temporaryFolder } from '../../../api/harness.ts';
import { ownProcesses } from '../../../support/cleanup/index.ts';
import { until } from '../../../support/until.ts';
import { digestOf, type TestImage } from './fake-engine.ts';

export const MANIFEST_TYPE = 'application/vnd.oci.image.manifest.v1+json';
export const LOGIN = { username: 'ann', password: 'secret:1' };
/** This is the bcrypt hash of that password. */
const HTPASSWD = 'ann:$2b$04$abcdefghijklmnopqrstuuLdY4wmx4VwIImgTn2NDEazUN2VZO2Da\n';

export const encodeLogin = (login: object) =>
  Buffer.from(JSON.stringify(login)).toString('base64url');

const describe = (mediaType: string, content: Buffer | string) => ({
  mediaType,
  digest: digestOf(content),
  size: Buffer.byteLength(content),
});

/** The indentation and the text outside ASCII are lost if a node encodes the manifest again. */
export function manifestOf({ config, layers }: TestImage): string {
  const manifest = {
    schemaVersion: 2,
    mediaType: MANIFEST_TYPE,
    annotations: { author: 'Zoë' },
    config: describe('application/vnd.oci.image.config.v1+json', config),
    layers: layers.map((layer) => describe('application/vnd.oci.image.layer.v1.tar', layer)),
  };
  return JSON.stringify(manifest, null, 3);
}

export function indexOf(...entries: readonly (readonly [architecture: string, text: string])[]) {
  const manifests = entries.map(([architecture, text]) => ({
    ...describe(MANIFEST_TYPE, text),
    platform: { os: 'linux', architecture },
  }));
  return JSON.stringify({ schemaVersion: 2, manifests });
}

/** Listens on loopback, and returns the address with its port. */
export async function listen(t: Test, serve: RequestListener, tls?: ServerOptions) {
  const server = tls ? createSecureServer(tls, serve) : createServer(serve);
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => server.close().closeAllConnections());
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

export const serveManifests =
  (texts: readonly string[]): RequestListener =>
  ({ url = '' }, response) => {
    const text = texts.find((one) => url.endsWith(`/manifests/${digestOf(one)}`));
    response.writeHead(text === undefined ? 404 : 200).end(text);
  };

/** Runs Debian's registry on a unix socket. */
export async function startRegistry(t: Test, needsLogin: boolean) {
  const folder = temporaryFolder(t);
  const socket = join(folder, 'sock');
  const path = join(folder, 'htpasswd');
  writeFileSync(path, HTPASSWD);
  const config = {
    version: '0.1',
    log: { level: 'error', accesslog: { disabled: true } },
    storage: { filesystem: { rootdirectory: folder } },
    http: { net: 'unix', addr: socket, secret: 'test' },
    ...(needsLogin && { auth: { htpasswd: { realm: 'test', path } } }),
  };
  writeFileSync(join(folder, 'config.yml'), JSON.stringify(config));
  ownProcesses();
  const child = spawn('docker-registry', ['serve', join(folder, 'config.yml')], {
    stdio: 'ignore',
  });
  const stop = () => child.kill('SIGKILL');
  t.teardown(stop);
  await until('the registry answers', 30_000, () => call(socket, 'GET', '/v2/').catch(() => false));
  return { socket, stop };
}
