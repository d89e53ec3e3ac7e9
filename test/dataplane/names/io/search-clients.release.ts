/** Resolves names with real resolver libraries and a task's `resolv.conf`. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { NAME_SERVER_ADDRESS, overlayResolvConf } from '../../../../src/model/resolv-conf.ts';
import { scratch } from '../../../e2e/support/lab.ts';
import { must } from '../../../e2e/support/process.ts';
import { enterNewNetns } from '../../../support/netns-fixture.ts';
import { skipUnless } from '../../../support/prerequisites.ts';
import { openSearchingResolver, SEARCH_CASES } from './search-fixture.ts';

const FILES = {
  'resolv.conf': overlayResolvConf('search a.test b.test'),
  'lookup.c': `#include <netdb.h>
#include <stdio.h>
int main(int count, char** args) {
  struct addrinfo hints = {.ai_socktype = SOCK_STREAM}, *found;
  if (getaddrinfo(args[1], 0, &hints, &found)) return 0;
  for (char text[64]; found; found = found->ai_next)
    if (!getnameinfo(found->ai_addr, found->ai_addrlen, text, sizeof text, 0, 0, NI_NUMERICHOST)) puts(text);
}`,
  'lookup.go': `package main
import ("fmt"; "net"; "os")
func main() {
  found, _ := net.LookupHost(os.Args[1])
  for _, address := range found { fmt.Println(address) }
}`,
};
const BUILDS = {
  glibc: 'gcc -o glibc lookup.c',
  musl: 'musl-gcc -static -o musl lookup.c',
  go: 'GOCACHE=$PWD/cache go build -o go lookup.go',
};
/** A fault, its name, the name that the client looks up, and the result. `web.a.test` and `nas.a.test` exist upstream. */
const FAULT_CASES = [
  [{ kind: 'dns-error', rcode: 'NXDOMAIN' }, 'web', 'web', ''],
  [{ kind: 'dns-error', rcode: 'SERVFAIL' }, 'web', 'tasks.web', ''],
  [{ kind: 'dns-error', rcode: 'NXDOMAIN' }, '*.test', 'nas', ''],
  [{ kind: 'dns-timeout' }, 'web', 'web', ''],
  [{ kind: 'dns-delay', ms: 100 }, 'web', 'web', '10.0.0.2'],
] as const;
const skip = skipUnless('root', 'gcc', 'musl-gcc', 'go');

t.test('glibc, musl and Go agree', { skip, timeout: 0 }, async (t) => {
  enterNewNetns();
  const folder = scratch(t);
  for (const [name, text] of Object.entries(FILES)) writeFileSync(join(folder, name), text);
  const sh = (script: string) =>
    must([
      'unshare',
      '--mount',
      'sh',
      '-ec',
      `cd "$0"; mount --bind resolv.conf /etc/resolv.conf; ${script}`,
      folder,
    ]);
  const { asked, server } = await openSearchingResolver(t, NAME_SERVER_ADDRESS, 53);
  for (const [client, build] of Object.entries(BUILDS)) {
    await sh(build);
    for (const [name, expected, why] of SEARCH_CASES) {
      const output = await sh(`GODEBUG=netdns=go ./${client} ${name}`);
      t.strictSame(output.split('\n').filter(Boolean).sort(), expected, `${client}: ${why}`);
    }
    for (const [effect, pattern, name, expected] of FAULT_CASES) {
      let count = 0;
      server.setFaults({ faults: [{ id: 'f', effect, names: [pattern] }], count: () => count++ });
      const output = await sh(`GODEBUG=netdns=go ./${client} ${name}`);
      const what = `${client}: ${name} under ${Object.values(effect).join(' ')} of ${pattern}`;
      t.strictSame([output.trim(), count > 0], [expected, true], what);
    }
    server.setFaults(undefined);
  }
  t.notMatch(asked.join(), /web/, 'service names stay local');
});
