import t from 'tap';
import { skipUnless } from '../support/prerequisites.ts';
import { checkImageTransfer } from './support/image-transfer.ts';

const options = { skip: skipUnless('engine'), timeout: 900_000 };

t.test('four nodes get 20 MB without a registry', options, (t) =>
  checkImageTransfer(t, 4, 20_000_000),
);
