import t from 'tap';
import { sanitizerSuites } from './suites.ts';

sanitizerSuites(t, 'thread');
