import { readLabel } from '../../../../model/labels.ts';
import type { Labels } from '../../../../model/swarm-model.ts';
import { writeReason } from '../../../../model/task-reasons.ts';

export type AcmeSettings = ReturnType<typeof readAcmeSettings>;

/**
 * @param labels These are the swarm's labels.
 * @param defaultDirectory It applies without the label `shoal.acme.directory`.
 */
export function readAcmeSettings(
  labels: Labels,
  defaultDirectory: string,
  readSecret: (name: string) => string | undefined,
) {
  const directory =
    readLabel('shoal.acme.directory', labels, { 'shoal.acme.directory': defaultDirectory }) ??
    'none';
  const secretName = readLabel('shoal.acme.eab', labels);
  const secret = secretName === undefined ? undefined : readSecret(secretName);
  const [, id, key] =
    /^([\x21-\x7e]{1,256})[:\s]\s{0,8}([\w+/-]{16,1024})={0,2}$/.exec(secret?.trim() ?? '') ?? [];
  const binding = id && key ? { id: id.replace(/:$/, ''), key } : undefined;
  let fault: string | undefined;
  if (directory === 'none') fault = writeReason('noIssuer');
  else if (secretName !== undefined && binding === undefined)
    fault = writeReason('badBinding', {
      fault: secret === undefined ? 'does not exist' : 'does not contain KEY_ID:HMAC_KEY',
    });
  return {
    directory,
    rootPem: readLabel('shoal.acme.root', labels),
    email: readLabel('shoal.acme.email', labels),
    profile: readLabel('shoal.acme.profile', labels),
    /** The external account binding (RFC 8555 §7.3.4). Its key is in base64url. */
    binding,
    resolver: readLabel('shoal.acme.resolver', labels),
    /** The leader contacts no issuer while this says what is wrong with the settings. */
    fault,
  };
}
