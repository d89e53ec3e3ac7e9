import t from 'tap';
import {
  type AssignmentTables,
  applyAssignmentChange,
  changeSince,
  fullChange,
} from '../../../src/control/dispatch/core/assignments.ts';
import { NO_OWN_ASSIGNMENTS } from '../../../src/control/dispatch/core/own-assignments.ts';
import { chooseSaveTime } from '../../../src/control/dispatch/core/restart-changes.ts';
import { World } from '../../sim/stolen-world.ts';

const NO_ROWS = { networks: [], nodes: [], services: [] };

t.test(
  'an agent that missed a batch gets it, although its other assignments are current',
  async (t) => {
    const w = new World();
    const tables = (): AssignmentTables => ({
      ...w.facts,
      ...NO_OWN_ASSIGNMENTS,
      nodes: new Map(),
    });
    w.report('till', 'failed');
    const saved = tables();
    const listsVersion = Math.max(
      ...[...(saved.grantLists?.values() ?? [])].map((one) => one.version),
    );
    w.dispatch(true);
    const since = { version: saved.version, removals: [], lacksSecrets: false, listsVersion };
    const change = changeSince(since, tables(), NO_ROWS);
    t.same(
      change.grantLists?.put.map(({ id }) => id),
      ['shop'],
    );
    t.same(applyAssignmentChange(saved, change)?.grantLists, tables().grantLists);
    t.same(applyAssignmentChange(undefined, fullChange(tables()))?.grantLists, tables().grantLists);

    const saveTime = () =>
      chooseSaveTime(saved, { ...saved, grantLists: tables().grantLists ?? new Map() });
    t.equal(saveTime(), 'never', "another node's task costs no write");
  },
);
