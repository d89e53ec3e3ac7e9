/** Runs in the guest: `guest.js TOOL ROUNDS PATH…`. Prints a line of JSON for each round. */
import { makeTempDir } from '../../test/support/cleanup/index.ts';
import { run } from '../../test/support/run.ts';
import type { DataPath } from '../overlay/paths.ts';
import { PATHS, type PathName, type Round } from './paths.ts';

const BULK_BYTES = 16_000_000;
const ROUND_TRIPS = 500;

const [tool = '', rounds, ...names] = process.argv.slice(2);

function measure({ client, server, serverAddress }: DataPath): Round {
  const ends = [`/run/netns/${client}`, `/run/netns/${server}`, serverAddress];
  const count = (load: string, amount: number) =>
    Number(run(tool, ...ends, load, String(amount))) / amount;
  return { perByte: count('bulk', BULK_BYTES), perRoundTrip: count('echo', ROUND_TRIPS) };
}

// Without these, the kernel would use its generic AES and GHASH.
run('/modprobe', '-a', 'aesni-intel', 'ghash-clmulni-intel');
const dir = makeTempDir('shoal-bench-');
// One path at a time, because the count includes every process of the machine.
for (const [i, name] of names.entries()) {
  const path = await PATHS[name as PathName].open(`si${i}`, dir);
  path.setWire('wire', 'on');
  // The first round includes handshakes, ARP and growing buffers.
  measure(path);
  for (let round = 0; round < Number(rounds); round++)
    console.log(JSON.stringify({ name, ...measure(path) }));
  await path.verify?.();
  await path.close();
}
