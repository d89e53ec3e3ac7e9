// The files of the suite's user: the README's stack, with one use of each feature that depends on the engine.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';

export const SHOP_NAME = 'shop.example.org';
export const SECRET = 'open sesame';
export const PUBLISHED_PORT = 8080;

/** `$BASE` is busybox in the registry. A task of the store is healthy while it has `/tmp/well`. */
const formatStack = (labels: string) => `
services:
  web:
    build: {context: ., args: {BASE: $BASE}}
    ports: ["${PUBLISHED_PORT}:80"]
    sysctls: {net.core.somaxconn: 777, net.ipv4.conf.eth0.arp_notify: 1}
    extra_hosts: ["printer:192.0.2.77"]
    deploy: {replicas: 3, labels: {shoal.http.host: ${SHOP_NAME}${labels && `, ${labels}`}}}
  store:
    image: $BASE
    command: [sh, -c, 'touch /tmp/well; echo to stdout; echo to stderr >&2; exec httpd -f -h /data']
    stop_signal: SIGKILL
    secrets: [{source: password, uid: "65534", mode: 0400}]
    volumes: ["data:/data"]
    healthcheck: {test: [CMD, test, -e, /tmp/well], interval: 2s, retries: 2}
    deploy:
      placement: {constraints: [node.hostname == $STORE_NODE]}
      restart_policy: {delay: 1s}
networks:
  default: {attachable: true, enable_ipv6: true}
secrets:
  password: {file: password}
volumes:
  data:
`;

const DOCKERFILE = `ARG BASE
FROM $BASE
COPY visitor /www/cgi-bin/
COPY index.html /www/
STOPSIGNAL SIGKILL
CMD ["httpd", "-f", "-h", "/www"]
`;

/** busybox prints an IPv4 client as [::ffff:ADDRESS]. */
const VISITOR = `#!/bin/sh
printf 'Content-Type: text/plain\\r\\n\\r\\n'
echo "\${HTTP_X_FORWARDED_FOR:-$REMOTE_ADDR}" | sed 's/[][]//g; s/^::ffff://'
`;

/** A project of docker compose, in which `app` joins the stack's overlay. */
const PROJECT = `
name: project
x-server: &server
  image: $BASE
  stop_signal: SIGKILL
  command: [sh, -c, 'echo $$WHO >/tmp/index.html; exec httpd -f -h /tmp']
services:
  app: {<<: *server, environment: {WHO: app}, networks: [default, shop_default]}
  cache: {<<: *server, environment: {WHO: cache}}
networks:
  shop_default: {external: true}
`;

/** @param labels Further labels of `web`, as the entries of a YAML mapping. */
export function writeShop(folder: string, labels: string): void {
  const files = {
    'compose.yml': formatStack(labels),
    'project.yml': PROJECT,
    Dockerfile: DOCKERFILE,
    'index.html': 'shop',
    password: SECRET,
  };
  for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, name), text);
  writeFileSync(join(folder, 'visitor'), VISITOR, { mode: 0o755 });
}
