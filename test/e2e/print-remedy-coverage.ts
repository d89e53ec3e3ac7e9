/** `npm run test:problems` ends with this summary. */
import { describeCoverage } from './support/remedy-coverage.ts';

process.stdout.write(`${describeCoverage()}\n`);
