import t from 'tap';
import type { ServiceJson } from '../../src/cli/client/docker-json.js';
import { SERVICE_VIEW } from '../../src/cli/format/views.js';

t.test('the list of services says where their ports listen', async (t) => {
  const Ports = [{ Protocol: 'tcp', PublishedPort: 80, TargetPort: 8080, PublishMode: 'ingress' }];
  for (const [Labels, cell] of [
    [undefined, '*:80->8080/tcp'],
    [{ 'shoal.address': '192.0.2.10,2001:db8::10' }, '192.0.2.10:80->8080/tcp'],
    [{ 'shoal.address': '2001:db8::10' }, '[2001:db8::10]:80->8080/tcp'],
    [{ 'shoal.address': 'stored by an older release' }, '*:80->8080/tcp'],
  ] as const) {
    const service = { Spec: { Labels }, Endpoint: { Ports } } as unknown as ServiceJson;
    t.equal(SERVICE_VIEW.columns['Ports']?.[1](service), cell);
  }
});
