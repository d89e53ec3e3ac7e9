import { type Color, type Line, toned, wrap } from '../../cli/terminal/lines.ts';
import {
  countProblems,
  formatSpan,
  isRootFailure,
  type Overview,
  type Problem,
  type Severity,
} from '../problems/index.ts';

export const SEVERITY_TONES: Readonly<Record<Severity, Color>> = {
  failure: 'bad',
  warning: 'warning',
  note: 'muted',
};
const LABEL_COLUMNS = 9;
/** With the verdict above it, the first problem's remedy begins within the first ten lines. */
const PROBLEM_LINES_MAX = 9;
const SUMMARY_LINES_MAX = 3;

/**
 * Shows the first problem and every failure that is not a symptom, each with its whole remedy, even if that takes more
 * than `linesMax`. Symptoms and warnings get the remaining lines, and are counted if they do not fit.
 *
 * @param spareLines The tables leave this many lines. Notes fold unless they fit into them.
 */
export function layOutProblems(
  { problems, atMs }: Pick<Overview, 'problems' | 'atMs'>,
  columns: number,
  linesMax: number,
  spareLines: number,
): Line[] {
  const layOut = (problem: Problem, evidenceMax: number) =>
    layOutProblem(problem, atMs, columns, evidenceMax);
  const blocks: Line[][] = [];
  const failures = problems.filter(({ severity }) => severity === 'failure');
  const causes = problems.filter((one, at) => at === 0 || isRootFailure(one));
  const isTight =
    causes.flatMap((cause) => layOut(cause, 1)).length +
      Math.max(0, failures.length - causes.length) >=
    linesMax;
  let left = linesMax;
  for (const [at, problem] of problems.entries()) {
    const block = layOut(problem, isTight ? 0 : 1);
    const reserved = Math.max(0, failures.length - at - 1) + (at < problems.length - 1 ? 1 : 0);
    const isRequired = causes.includes(problem);
    if (problem.severity === 'note' || (!isRequired && block.length + reserved > left)) break;
    blocks.push(block);
    left -= block.length;
  }
  const heads = failures
    .slice(blocks.length, blocks.length + Math.max(0, left - 1))
    .flatMap((failure) => layOutProblem({ ...failure, remedy: '' }, atMs, columns, 0, 1));
  const rest = problems.slice(blocks.length + heads.length);
  const hidden = [...countProblems(rest), ...(heads.length > 0 ? ['details'] : [])];
  const text = `… not shown: ${hidden.join(', ')}; 'shoal doctor' lists all problems`;
  const count = hidden.length > 0 ? [[toned(text, 'muted')]] : [];
  if (heads.length > 0 || rest.some(({ severity }) => severity !== 'note'))
    return [...blocks.flat(), ...heads, ...count];
  left -= count.length;
  const shown = blocks.flatMap((block, at) => {
    const full = layOut(problems[at] as Problem, PROBLEM_LINES_MAX);
    if (full.length - block.length > left) return block;
    left -= full.length - block.length;
    return full;
  });
  const forms = [
    rest.flatMap((note) => layOut(note, PROBLEM_LINES_MAX)),
    rest.flatMap((note) => layOut({ ...note, remedy: '' }, 0)),
  ];
  return [...shown, ...(forms.find((form) => shown.length + form.length <= spareLines) ?? count)];
}

function layOutProblem(
  { severity, summary, evidence, remedy, sinceMs, isFirstSeen }: Problem,
  nowMs: number,
  columns: number,
  evidenceMax: number,
  summaryLinesMax = SUMMARY_LINES_MAX,
): Line[] {
  const paragraph = (label: string, tone: Color, text: string, linesMax: number, body?: Color) =>
    wrap(text, columns - LABEL_COLUMNS, linesMax).map(
      (line, at): Line => [
        toned((at === 0 ? label : '').padEnd(LABEL_COLUMNS), tone),
        toned(line, body),
      ],
    );
  const ageMs = nowMs - sinceMs;
  // The age of a problem that this very request has found says nothing.
  const age =
    isFirstSeen && ageMs < 1000
      ? ''
      : ` (for ${isFirstSeen ? 'at least ' : ''}${formatSpan(ageMs)})`;
  const label = severity.toUpperCase();
  const head = paragraph(label, SEVERITY_TONES[severity], summary + age, summaryLinesMax, 'strong');
  const tail = remedy === '' ? [] : paragraph('  remedy', 'muted', remedy, Infinity);
  const room = PROBLEM_LINES_MAX - head.length - tail.length;
  const middle: Line[] = [];
  for (const [at, text] of evidence.slice(0, evidenceMax).entries()) {
    const linesMax = Math.min(room - middle.length, 3);
    if (linesMax > 0) middle.push(...paragraph(at === 0 ? '  seen' : '', 'muted', text, linesMax));
  }
  return [...head, ...middle, ...tail];
}
