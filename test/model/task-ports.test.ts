import t from 'tap';
import { withoutDetectedPort, withTaskPorts } from '../../src/model/readiness.ts';

t.test("an old proxy gets the detected port, and readiness only the user's", async (t) => {
  const detected = withTaskPorts({ spec: { labels: {} }, httpPorts: [3000] });
  t.equal(detected['shoal.http.port'], '3000');
  t.equal(withoutDetectedPort(detected)['shoal.http.port'], undefined);
  const own = withTaskPorts({ spec: { labels: { 'shoal.http.port': '81' } }, httpPorts: [80, 81] });
  t.equal(withoutDetectedPort(own)['shoal.http.port'], '81');
});
