import { runCli } from '../../src/commands.ts';

// This process runs one command line after another for `startRunner`, which saves a start of Node for each.

const written = { stdout: [] as Buffer[], stderr: [] as Buffer[] };
for (const name of ['stdout', 'stderr'] as const)
  process[name].write = (chunk: string | Uint8Array, done?: unknown) => {
    written[name].push(Buffer.from(chunk));
    if (typeof done === 'function') done();
    return true;
  };

process.on('message', (args: string[]) => {
  void runCli(args).then((code) => {
    const [stdout, stderr] = Object.values(written).map((all) => Buffer.concat(all.splice(0)));
    process.send?.({ code, signal: null, stdout: String(stdout), stderr: String(stderr) });
  });
});
