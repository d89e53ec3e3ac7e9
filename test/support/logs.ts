// Logs for the runner of the tests. If the file fails, the runner prints their ends and keeps them in `.shoal/failed`.
import { appendFileSync, existsSync, mkdirSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

let keptCount = 0;

export function keepLog(name: string, text: string): void {
  const folder = process.env['SHOAL_TEST_LOGS'];
  if (folder === undefined || text === '') return;
  mkdirSync(folder, { recursive: true });
  appendFileSync(join(folder, `${String(++keptCount).padStart(2, '0')}-${name}`), text);
}

/** Keeps the logs of a lab's agents, which the removal of the lab deletes. */
export function keepLabLogs(dir: string): void {
  for (const node of existsSync(dir) ? readdirSync(dir) : [])
    for (const file of ['agent.log', 'agent.out']) {
      const path = join(dir, node, file);
      if (existsSync(path)) keepLog(`${node}-${file}`, readFileSync(path, 'utf8'));
    }
}
