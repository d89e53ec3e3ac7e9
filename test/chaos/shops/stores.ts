/** Reads and empties the data stores with their own protocols, from the laptop. */
import { setTimeout as delay } from 'node:timers/promises';
import { addressOf, BUCKET, CONSOLE, MANAGERS, STORE_PORTS, type Store } from './names.ts';
import type { Observations } from './observations.ts';
import { MINIO_LOGIN } from './office.ts';
import type { World } from './world.ts';

const WAIT_MS_MAX = 120_000;
const RETRY_MS = 2_000;
const CURL = `curl -sS -m 20 --noproxy '*'`;
const S3 = `${CURL} --aws-sigv4 aws:amz:us-east-1:s3 -u ${MINIO_LOGIN.user}:${MINIO_LOGIN.password} -H x-amz-content-sha256:UNSIGNED-PAYLOAD`;
const bucketAt = (host: string) => `http://${host}:${STORE_PORTS.minio}/${BUCKET}`;
const BUCKET_URL = bucketAt(addressOf(CONSOLE));
const ALL_BUCKET_URLS = bucketAt(`{${MANAGERS.map(addressOf).join(',')}}`);

const etcdctl = (words: string, member: (typeof MANAGERS)[number] = CONSOLE) =>
  `etcdctl --endpoints ${addressOf(member)}:${STORE_PORTS.etcd} ${words}`;
const sql = (text: string) =>
  `${CURL} -f -d '${text}' http://${addressOf(CONSOLE)}:${STORE_PORTS.postgres}/cgi-bin/sql`;

/**
 * Each object contains its key. Any status but 200 and 404 fails the script. After a restart, a member may lack a
 * peer's drive for some seconds, and then denies objects that another has written. So an object exists if any returns it.
 */
const getObjects = (lastKey: number) => `
  lines=$(${CURL} -w '\\n%{http_code}=\\n' '${ALL_BUCKET_URLS}/[1-${lastKey}]') || exit 1
  ! echo "$lines" | grep -E '^[0-9]{3}=$' | grep -vE '^(200|404)' >&2 && echo "$lines"`;

/** Each of `read`'s scripts prints one view of the keys, a line each. */
const SCRIPTS: Record<Store, { read(lastKey: number): string[]; wipe(lastKey: number): string }> = {
  etcd: {
    read: () => MANAGERS.map((member) => etcdctl(`get --prefix --keys-only ''`, member)),
    wipe: () => etcdctl(`del --prefix ''`),
  },
  minio: {
    read: (lastKey) => [getObjects(lastKey)],
    wipe: (lastKey) => `${CURL} -f -X DELETE '${BUCKET_URL}/[1-${lastKey}]'`,
  },
  postgres: { read: () => [sql('select key from orders')], wipe: () => sql('delete from orders') },
};

/** Repeats a script until it succeeds, and throws its error if it never does. */
async function untilDone(world: World, script: string): Promise<string> {
  for (const endMs = Date.now() + WAIT_MS_MAX; ; await delay(RETRY_MS)) {
    try {
      return await world.onLaptop(script);
    } catch (error) {
      if (Date.now() > endMs) throw error;
    }
  }
}

const findLastKey = ({ writes }: Observations, store: Store) =>
  writes.reduce((last, one) => (one.store === store ? Math.max(last, Number(one.key)) : last), 1);

/** The bucket is public, so that the clients need not sign their requests. */
export async function createBucket(world: World): Promise<void> {
  const statement = {
    Effect: 'Allow',
    Principal: '*',
    Action: ['s3:GetObject', 's3:PutObject', 's3:DeleteObject', 's3:ListBucket'],
    Resource: [`arn:aws:s3:::${BUCKET}`, `arn:aws:s3:::${BUCKET}/*`],
  };
  const policy = JSON.stringify({ Version: '2012-10-17', Statement: [statement] });
  await untilDone(
    world,
    `${S3} -X PUT ${BUCKET_URL}; ${S3} -f -X PUT -d '${policy}' '${BUCKET_URL}?policy='`,
  );
}

/** Returns the keys that are in every view of a store. Throws if it does not respond. */
export async function readStore(world: World, seen: Observations, store: Store) {
  const atMs = Date.now();
  const views: Set<string>[] = [];
  for (const script of SCRIPTS[store].read(findLastKey(seen, store)))
    views.push(new Set((await untilDone(world, script)).split('\n')));
  const keys = [...(views[0] ?? [])].filter(
    (key) => /^\d+$/.test(key) && views.every((view) => view.has(key)),
  );
  return { store, atMs, keys: new Set(keys) };
}

/** Deletes all keys, so that only a restore can bring them back. Throws if one remains. */
export async function wipeStore(world: World, seen: Observations, store: Store): Promise<void> {
  const written = seen.writes.filter((one) => one.store === store);
  await untilDone(world, SCRIPTS[store].wipe(findLastKey(seen, store)));
  const { keys } = await readStore(world, seen, store);
  if (written.some(({ key }) => keys.has(key))) throw new Error(`cannot empty ${store}`);
}
