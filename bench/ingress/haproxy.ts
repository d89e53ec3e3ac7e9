import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Running, startIn } from '../../test/support/run.ts';
import type { PathContext } from './paths.ts';

export function startHaproxy(
  context: PathContext,
  { node, backends }: Pick<PathContext['hosts'], 'node' | 'backends'>,
  port: number,
  splice: boolean,
): Running {
  const config = join(context.dir, `haproxy-${port}.cfg`);
  const servers = backends.map((a, i) => `  server b${i} ${a}:${context.tcpPort}`);
  writeFileSync(
    config,
    `global
  maxconn 9600
  maxpipes 200
defaults
  mode tcp
  timeout connect 5s
  timeout client 1h
  timeout server 1h
${splice ? '  option splice-auto\n' : '  no option splice-auto\n'}listen bench
  bind :::${port} v4v6
  balance roundrobin
${servers.join('\n')}
`,
  );
  return startIn(node, context.lifetimeMs, 'haproxy', '-db', '-f', config);
}
