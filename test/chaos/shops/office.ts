/** What the stacks of the head office's data stores add to a plain service. */
import { join } from 'node:path';
import { packageRoot } from '../../../src/base/io/package-root.ts';
import { CONSOLE, type ServiceName, STORE_PORTS } from './names.ts';

// This file runs from `dist`, which has no copy of the scripts.
const { TOOLS_CACHE } = await import(join(packageRoot(), 'scripts/tool-paths.mjs'));
export const MINIO = join(TOOLS_CACHE, 'minio/bin/minio');
export const POSTGRES_BIN = '/usr/lib/postgresql/15/bin';
export const MINIO_LOGIN = { user: 'office', password: 'office-password' } as const;
export const secretNameOf = (version: string) => `password-${version}`;

/** The server takes its password from the secret at every start, before it accepts connections. */
const POSTGRES = `
[ $(id -u) != 0 ] || { mkdir -p -m 700 /data/pg; chown nobody /data/pg; exec /usr/bin/setpriv --reuid 65534 --regid 65534 --clear-groups sh -e $0; }
export PGDATA=/data/pg
if [ ! -s $PGDATA/PG_VERSION ]; then
  initdb --no-sync -U office
  echo 'host all all all md5' >$PGDATA/pg_hba.conf
fi
rm -f $PGDATA/postmaster.pid
postgres --single -c password_encryption=md5 postgres <<END
alter role office password '$(cat /run/secrets/password)'
create table if not exists orders (key text)
END
exec postgres -h '*' -k '' -c shared_buffers=8MB
`;

/** Like many applications, the client exits if it cannot log in at its start. Only the first version waits instead. */
const API = `
export PGHOST=app PGUSER=office PGDATABASE=postgres PGCONNECT_TIMEOUT=3 PGPASSWORD=$(cat /run/secrets/password)
until psql -c 'select 1'; do [ -n "$WAITS" ]; sleep 1; done
mkdir -p /www/cgi-bin
cat >/www/cgi-bin/sql <<'END'
#!/bin/sh
rows=$(psql -XAtqc "$(cat)" 2>&1) || printf 'Status: 500 Failed\\r\\n'
printf 'Content-Type: text/plain\\r\\n\\r\\n%s\\n' "$rows"
END
chmod +x /www/cgi-bin/sql; exec httpd -f -p 80 -h /www
`;

export const OFFICE_FILES = { 'postgres.sh': POSTGRES, 'api.sh': API };

/** MinIO and PostgreSQL come from the host, because the engines copy a whole image for each container. */
const FROM_HOST = {
  volumes: ['/usr:/usr:ro', '/usr/lib:/lib:ro', '/usr/lib64:/lib64:ro', `${MINIO}:/minio:ro`],
  environment: { PATH: `/bin:${POSTGRES_BIN}` },
};

export interface Additions {
  /** The program that runs beside the page. */
  readonly server: readonly string[];
  /** The value of `shoal.cluster`. */
  readonly cluster?: string;
  readonly environment: object;
  readonly volumes?: readonly string[];
  readonly ports?: readonly object[];
  /** Further fields of the service. */
  readonly fields: object;
  /** Further services of the stack, and its secrets. */
  readonly services?: object;
  readonly secrets?: object;
}

const publish = (port: number) => [{ target: port, published: port, mode: 'host' }];

const ETCD: Additions = {
  server: ['etcd'],
  cluster: 'etcd',
  environment: {
    ETCD_NAME: 'etcd{{.Task.Slot}}',
    ETCD_DATA_DIR: '/data/etcd',
    ETCD_LISTEN_CLIENT_URLS: `http://0.0.0.0:${STORE_PORTS.etcd}`,
    ETCD_LISTEN_PEER_URLS: 'http://0.0.0.0:2380',
    ETCD_ADVERTISE_CLIENT_URLS: `http://etcd{{.Task.Slot}}:${STORE_PORTS.etcd}`,
    ETCD_INITIAL_ADVERTISE_PEER_URLS: 'http://etcd{{.Task.Slot}}:2380',
    ETCD_INITIAL_CLUSTER: [1, 2, 3].map((n) => `etcd${n}=http://etcd${n}:2380`).join(','),
  },
  ports: publish(STORE_PORTS.etcd),
  fields: { hostname: 'etcd{{.Task.Slot}}' },
};

const MINIO_MEMBERS: Additions = {
  server: ['/minio', 'server', `http://minio{1...3}:${STORE_PORTS.minio}/data/minio`],
  cluster: 'minio,together',
  environment: {
    ...FROM_HOST.environment,
    MINIO_ROOT_USER: MINIO_LOGIN.user,
    MINIO_ROOT_PASSWORD: MINIO_LOGIN.password,
    // Allows a volume on the root disk.
    MINIO_CI_CD: 'on',
    MINIO_UPDATE: 'off',
    MINIO_BROWSER: 'off',
  },
  volumes: FROM_HOST.volumes,
  ports: publish(STORE_PORTS.minio),
  fields: { hostname: 'minio{{.Task.Slot}}' },
};

/** Nothing orders the two updates, so the new client fails until the server has the new password too. */
function describePostgres(image: string, secret: string, isFirst: boolean): Additions {
  const api = {
    image,
    command: ['sh', '-e', '/api.sh'],
    environment: { ...FROM_HOST.environment, WAITS: isFirst ? 'yes' : '' },
    volumes: FROM_HOST.volumes,
    secrets: ['password'],
    ports: [{ target: 80, published: STORE_PORTS.postgres }],
    stop_signal: 'SIGKILL',
    deploy: {
      placement: { constraints: [`node.hostname==${CONSOLE}`] },
      update_config: { order: 'start-first', failure_action: 'rollback' },
    },
  };
  return {
    ...FROM_HOST,
    server: ['sh', '-e', '/postgres.sh'],
    fields: { secrets: ['password'] },
    services: { api },
    secrets: { password: { external: true, name: secretNameOf(secret) } },
  };
}

/**
 * @param clientImage The image of PostgreSQL's client, which no release changes.
 * @param secret The version that has introduced PostgreSQL's password.
 */
export function findAdditions(
  service: ServiceName,
  clientImage: string,
  secret: string,
  isFirstSecret: boolean,
): Additions | undefined {
  if (service === 'postgres') return describePostgres(clientImage, secret, isFirstSecret);
  if (service === 'minio') return MINIO_MEMBERS;
  return service === 'etcd' ? ETCD : undefined;
}
