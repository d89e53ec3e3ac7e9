import t from 'tap';
import { skipUnless } from '../support/prerequisites.ts';
import { checkImageTransfer } from './support/image-transfer.ts';

const options = { skip: skipUnless('engine'), timeout: 900_000 };

t.test('six nodes get 200 MB without a registry', options, (t) =>
  checkImageTransfer(t, 6, 200_000_000),
);
