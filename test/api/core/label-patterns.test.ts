import t from 'tap';
import { labelPatternWarnings, withLabelPatterns } from '../../../src/api/core/label-patterns.ts';
import { blockingConstraints, fitsPlacement } from '../../../src/model/constraint.ts';
import type { ServiceSpec } from '../../../src/model/service-model.ts';
import { isPlacedOn } from '../../../src/model/untrusted.ts';
import { nodeOf } from '../../control/orchestrate/objects.ts';
import { buildService } from '../../control/orchestrate/sketches.ts';

const NODES = [
  nodeOf('shop', { labels: { site: 'berlin' }, engineLabels: { site: 'berlin' } }),
  nodeOf('blank', { labels: { site: '' } }),
  nodeOf('office'),
] as const;
const ANY_SITE = 'node.labels.site==*';

const specOf = (...constraints: string[]) =>
  buildService({ taskSpec: { placement: { constraints } } }).spec;
const select = ({ task }: ServiceSpec) =>
  NODES.flatMap((node) => (fitsPlacement(node, task.placement) ? node.id : [])).join(' ');

t.test('no pattern matches a missing label', async (t) => {
  for (const [text, nodes] of [
    [ANY_SITE, 'shop blank'],
    ['node.labels.site==/.*/', 'shop blank'],
    ['node.labels.site==/^(berlin)?$/', 'shop blank'],
    ['node.labels.site!=*', 'office'],
    ['engine.labels.site==*', 'shop'],
    ['node.labels.site!=b*', 'blank office'],
    ['node.labels.site==/./', 'shop'],
    ['node.id==*', 'shop blank office'],
  ] as const) {
    const spec = withLabelPatterns(specOf(text));
    t.equal(select(spec), nodes, text);
    t.strictSame(labelPatternWarnings(spec), []);
  }
});

t.test('explicit placement and the diagnosis agree', async (t) => {
  const { task } = withLabelPatterns(specOf('node.id==*', ANY_SITE));
  t.strictSame(
    NODES.map((node) => isPlacedOn(node, task)),
    [true, true, false],
  );
  t.strictSame(blockingConstraints(task.placement, [NODES[2]]), [ANY_SITE]);
});

t.test(
  'a stored service without the flag stays where it is until it drops the constraint',
  async (t) => {
    const older = specOf(ANY_SITE);
    const updated = withLabelPatterns(specOf(ANY_SITE, 'node.id!=a'), older);
    for (const spec of [older, updated]) {
      t.equal(select(spec), 'shop blank office');
      t.match(labelPatternWarnings(spec), [/takes a missing label for an empty one/]);
    }
    const newer = withLabelPatterns(specOf(ANY_SITE), specOf());
    t.equal(select(newer), 'shop blank');
    t.strictSame(withLabelPatterns(specOf(ANY_SITE), newer), newer, 'a repeat changes nothing');
  },
);
