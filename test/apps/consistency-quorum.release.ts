import t from 'tap';
import { testVerdicts } from './consistency.ts';

testVerdicts(t, 'quorum');
