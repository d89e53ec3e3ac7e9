// Man page and shell completion, generated from the command tree so that they agree with `--help`.

/** @typedef {import('commander').Command} Command */

/**
 * The command and all below it.
 *
 * @param {Command} command
 * @returns {{ path: string, command: Command }[]}
 */
function walk(command, path = command.name()) {
  return [
    { path, command },
    ...command.commands.flatMap((one) => walk(one, `${path} ${one.name()}`)),
  ];
}

/** @param {Command} command */
const optionsOf = (command) => command.options.filter(({ hidden }) => !hidden);

/** @param {string} text */
const roff = (text) =>
  text
    .replaceAll('\\', '\\e')
    .replaceAll('-', '\\-')
    .replaceAll('…', '...')
    .replace(/^[.']/gm, '\\&$&');

/** @type {(term: string, text: string) => string} */
const item = (term, text) => `.TP\n\\fB${roff(term)}\\fR\n${roff(text)}`;

/**
 * @param {Command} program
 * @param {string} version
 */
export function manPage(program, version) {
  const commands = walk(program)
    .slice(1)
    .flatMap(({ path, command }) => [
      `.SS ${roff(`${path} ${command.usage()}`)}`,
      roff(command.description()),
      ...optionsOf(command).map(({ flags, description }) => item(flags, description)),
    ]);
  return `.TH SHOAL 1 "" "shoal ${version}"
.SH NAME
shoal \\- ${roff(program.description())}
.SH SYNOPSIS
\\fBshoal\\fR \\fIcommand\\fR [\\fIoptions\\fR]
.SH COMMANDS
${commands.join('\n')}
.SH FILES
${item('/etc/shoal/agent.json', "Configuration: a JSON object with the flags of 'shoal agent' as keys.")}
${item('/var/lib/shoal', 'Certificates, state and volumes.')}
${item('/run/shoal/docker.sock', 'Docker Engine API, for DOCKER_HOST.')}
.SH EXIT STATUS
0 on success, 1 on an error, 2 for a wrong command line or configuration, 70 for a bug.
.SH SEE ALSO
\\fBdocker\\fR(1), /usr/share/doc/shoal
`;
}

/** @param {Command} program */
export function bashCompletion(program) {
  const entries = walk(program).map(({ path, command }) => {
    const flags = optionsOf(command).flatMap(({ long }) => long ?? []);
    const words = [...command.commands.map((one) => one.name()), ...flags, '--help'];
    return `    ['${path}']='${words.join(' ')}'`;
  });
  return `# bash completion for shoal
_shoal() {
  local -A words=(
${entries.join('\n')}
  )
  local path=shoal word
  for word in "\${COMP_WORDS[@]:1:COMP_CWORD-1}"; do
    [[ \${words["$path $word"]-} ]] && path+=" $word"
  done
  # Flags only after a dash, so that arguments are completed as file names.
  local hidden='-*'
  [[ $2 == -* ]] && hidden=
  mapfile -t COMPREPLY < <(compgen -W "\${words[$path]}" -X "$hidden" -- "$2")
}
complete -o default -F _shoal shoal
`;
}
