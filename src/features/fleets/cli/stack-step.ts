import { specError } from '../../../cli/error.js';
import type { DeployStep } from '../../../cli/stack/step.js';
import { readLabel } from '../../../model/labels.js';
import { NAMESPACE_LABEL } from '../../../model/service-model.js';

/** Refuses a deployment that lacks `--per`: it would run beside the fleet, or free an instance from its site. */
export const fleetsStep: DeployStep = {
  async check(_api, { services, others, isRollback }) {
    const [first] = services;
    if (
      first === undefined ||
      isRollback ||
      services.some(({ parsed }) => 'shoal.fleet' in parsed.labels)
    )
      return;
    const stack = first.parsed.labels[NAMESPACE_LABEL];
    const isNew = services.every(({ present }) => present === undefined);
    const labels = [...services.flatMap(({ present }) => present ?? []), ...others]
      .map(({ Spec }) => Spec.Labels ?? {})
      .find(
        (one) =>
          one['shoal.fleet'] &&
          (one[NAMESPACE_LABEL] === stack || (isNew && one['shoal.fleet'] === stack)),
      );
    const site = labels && readLabel('shoal.site', labels);
    if (site === undefined) return;
    const fleet = labels?.['shoal.fleet'];
    throw specError(
      '',
      fleet === stack
        ? `${stack} is a fleet: add --per ${site.key}`
        : `${stack} is an instance of a fleet: run 'shoal stack deploy --per ${site.key} --site SITE ${fleet}'`,
    );
  },
};
