/** Decides who dies first when the host runs out of memory; see `oom_score_adj` in proc(5). */

import { readFileSync, writeFileSync } from 'node:fs';
import { attempt } from '../attempt.ts';

const PATH = '/proc/self/oom_score_adj';
/** containerd has the same score. With -1000 the kernel could not end a process that leaks. */
const PROTECTED_SCORE = -999;
const SCORE_MAX = 1000;
/** A task ranks as if it used half of the host's memory more than the agent. */
const TASK_LEAD = 500;

/** Makes this process and its children the OOM killer's last choice, if that is permitted. */
export function protectFromOomKiller(): void {
  // Without CAP_SYS_RESOURCE this fails, and `chooseTaskOomScore` raises the tasks instead.
  attempt(() => readOomScore() > PROTECTED_SCORE && writeFileSync(PATH, String(PROTECTED_SCORE)));
}

/** Returns the score of a task that names none. It is never below the agent's, so setting it needs no privilege. */
export function chooseTaskOomScore(agentScore = readOomScore()): number {
  return Math.min(SCORE_MAX, Math.max(0, agentScore + TASK_LEAD));
}

function readOomScore(): number {
  return Number(readFileSync(PATH, 'utf8'));
}
