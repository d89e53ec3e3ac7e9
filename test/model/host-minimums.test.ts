import t from 'tap';
import { isDockerTooOld, isEngineTooOld, isKernelTooOld } from '../../src/model/host-minimums.ts';

t.test('only a version that is known to be too old is refused', async (t) => {
  const kernels = ['3.10.0-1160.el7.x86_64', '4.19.0-27-amd64', '5.4.0-216-generic', '5.9.16'];
  const usable = ['5.10.0', '5.15.0-91', '6.1.0', '10.0', '4.18.0-553.el8_10.x86_64', '', 'custom'];
  t.strictSame([...kernels, ...usable].filter(isKernelTooOld), kernels);
  const dockers = ['1.13.1', '18.09.1', '19.03.15'];
  const newer = ['20.10.24+dfsg1', '28.0.1', 'dev', '0.0.0-20240101', ''];
  t.strictSame([...dockers, ...newer].filter(isDockerTooOld), dockers);
  const apis = ['1.9', '1.39', '1.40', '1.41', '1.100', '2.0', ''];
  t.strictSame(
    apis.filter((one) => isEngineTooOld(one, false)),
    ['1.9', '1.39', '1.40'],
  );
  t.strictSame(
    apis.filter((one) => isEngineTooOld(one, true)),
    ['1.9', '1.39'],
  );
});
