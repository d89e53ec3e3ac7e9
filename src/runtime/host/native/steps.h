// Executes the steps of a plan, which set up the task's namespaces.
#pragma once

#include "plan.h"

namespace shoal {

/// @param of_run Executes the steps after `y`, which belong to each run, instead of those before it.
/// @returns `false`, with `failure` set, if a mandatory step fails.
bool perform_steps(const Plan& plan, bool of_run, Failure& failure);

}  // namespace shoal
