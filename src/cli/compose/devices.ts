import { DEVICE_LIST, isCdiKind, isCdiName, UNIT_REQUEST } from '../../model/device-values.ts';
import type { Labels } from '../../model/swarm-model.ts';
import type { Warn } from '../../model/warnings.ts';
import { specError } from '../error.ts';
import type { ComposeDeviceRequest, ComposeService } from './model.ts';

/** These drivers of Docker have a vendor in CDI. */
const VENDORS: ReadonlyMap<string, string> = new Map([
  ['nvidia', 'nvidia.com'],
  ['amd', 'amd.com'],
  ['intel', 'intel.com'],
]);

/** Converts `devices`, `privileged`, `gpus` and device reservations to container labels. @param where Path of the service. */
export function convertDevices(service: ComposeService, where: string, warn: Warn): Labels {
  const reserved = service.deploy?.resources?.reservations?.devices ?? [];
  const gpus = service.gpus ?? [];
  const reservedKey = 'deploy.resources.reservations.devices';
  if (reserved.length > 0 && gpus.length > 0)
    warn(`${where}.gpus is ignored: ${reservedKey} applies`, 'no_meaning');
  const [requestKey, requests] = reserved.length > 0 ? [reservedKey, reserved] : ['gpus', gpus];
  const byKey: readonly (readonly [string, Labels])[] = [
    ['devices', convertPaths(service.devices ?? [], `${where}.devices`)],
    ['privileged', service.privileged ? { 'shoal.privileged': 'true' } : {}],
    [requestKey, convertRequests(requests, `${where}.${requestKey}`, warn)],
  ];
  const converted = {};
  for (const [key, labels] of byKey) {
    const own = Object.keys(labels).find(
      (name) => (service.labels?.[name] ?? labels[name]) !== labels[name],
    );
    if (own === undefined) Object.assign(converted, labels);
    else warn(`${where}.${key} is ignored: the label ${own} applies`, 'no_meaning');
  }
  return converted;
}

function convertPaths(devices: NonNullable<ComposeService['devices']>, where: string): Labels {
  const entries = devices.map((device, at) => {
    const { source, target, permissions } =
      typeof device === 'string' ? { source: device, target: '', permissions: '' } : device;
    // `docker compose config` writes a CDI name with itself as the target.
    const entry = isCdiName(source)
      ? source
      : [source, target, permissions].filter(Boolean).join(':');
    if (entry.includes(',') || DEVICE_LIST.parse(entry) === undefined)
      throw specError(
        `${where}[${at}]`,
        `invalid device '${entry}': use for example /dev/ttyUSB0, /dev/ttyUSB0:/dev/modem:rw or vendor.com/class=name`,
      );
    return entry.trim();
  });
  return entries.length === 0 ? {} : { 'shoal.devices': entries.join(',') };
}

function convertRequests(
  requests: readonly ComposeDeviceRequest[],
  list: string,
  warn: Warn,
): Labels {
  const [request, other] = requests;
  if (request === undefined) return {};
  if (other !== undefined)
    throw specError(
      `${list}[1]`,
      'a service can reserve only one kind of device: list the others under devices',
    );
  const where = `${list}[0]`;
  const { count, device_ids: ids = [], options } = request;
  if (options !== undefined)
    warn(`${where}.options is ignored: the node's CDI file sets up the device`, 'no_meaning');
  if (count !== undefined && ids.length > 0)
    throw specError(where, 'count and device_ids are mutually exclusive: remove one');
  const kind = findKind(request, where);
  const names = ids.map((id) => (id.startsWith(`${kind}=`) ? id.slice(kind.length + 1) : id));
  const units =
    ids.length > 0 ? `device=${names.join(',')}` : count === '-1' ? 'all' : (count ?? 'all');
  if (UNIT_REQUEST.parse(units) === undefined)
    throw ids.length > 0
      ? specError(
          `${where}.device_ids`,
          'must list devices of a single kind by index or name, such as ["0", "1"]',
        )
      : specError(`${where}.count`, 'must be a number or all');
  return { 'shoal.gpus': units, ...(kind !== '*/gpu' && { 'shoal.gpus.kind': kind }) };
}

function findKind(request: ComposeDeviceRequest, where: string): string {
  const { driver = '', device_ids: [id = ''] = [], capabilities = [] } = request;
  if (isCdiName(id)) return id.slice(0, id.indexOf('='));
  if (isCdiKind(driver)) return driver;
  const vendor = driver === '' || driver === 'cdi' ? '*' : VENDORS.get(driver.toLowerCase());
  if (vendor === undefined)
    throw specError(
      `${where}.driver`,
      `unknown driver '${driver}': use nvidia, amd, intel, cdi, or a CDI kind such as vendor.com/class`,
    );
  return `${vendor}/${capabilities.includes('tpu') ? 'tpu' : 'gpu'}`;
}
