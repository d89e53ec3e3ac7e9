import t from 'tap';
import { sanitizerSuites } from './suites.js';

sanitizerSuites(t, 'address');
