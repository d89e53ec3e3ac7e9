// The man page is generated from the command tree, so that it agrees with `--help`.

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
 * Returns the notes and examples that end a command's help.
 *
 * @param {Command} command
 */
function notesOf(command) {
  /** @type {string[]} */
  const texts = [];
  const context = { command, write: (/** @type {string} */ text) => texts.push(text.trim()) };
  /** @type {import('node:events').EventEmitter} */ (/** @type {unknown} */ (command)).emit(
    'afterHelp',
    context,
  );
  return texts.map((text) => `.PP\n.nf\n${roff(text)}\n.fi`);
}

/** @param {{ path: string, command: Command }} entry */
function describe({ path, command }) {
  const aliases = command.aliases().length > 0 ? ` (also: ${command.aliases().join(', ')})` : '';
  return [
    `.SS ${roff(`${path} ${command.usage()}`)}`,
    roff(command.description() + aliases),
    ...command.registeredArguments
      .filter(({ description }) => description !== '')
      .map((argument) => item(argument.name(), argument.description)),
    ...optionsOf(command).map((one) =>
      item(one.flags, command.createHelp().optionDescription(one)),
    ),
    ...notesOf(command),
  ];
}

/**
 * @param {Command} program
 * @param {string} version
 */
export function manPage(program, version) {
  const commands = program.commands.flatMap((command, at, all) => {
    const group = command.helpGroup() || 'Other commands:';
    const isFirst = command.helpGroup() !== all[at - 1]?.helpGroup();
    return [
      ...(isFirst ? [`.SH ${roff(group.slice(0, -1).toUpperCase())}`] : []),
      ...walk(command, `shoal ${command.name()}`).flatMap(describe),
    ];
  });
  return `.TH SHOAL 1 "" "shoal ${version}"
.SH NAME
shoal \\- ${roff(program.description())}
.SH SYNOPSIS
\\fBshoal\\fR \\fIcommand\\fR [\\fIoptions\\fR]
${notesOf(program).join('\n')}
${commands.join('\n')}
.SH ENVIRONMENT
${item('SHOAL_RELEASE_URL', 'The address or folder of the release from which shoal node add and shoal node upgrade take the packages of hosts. If it is empty, they build them.')}
${item('SHOAL_SOCKET, SHOAL_HOST, DOCKER_HOST', "The first of them that is set names the agent, as unix:///PATH, ssh://USER@HOST or tcp://HOST:PORT, unless a flag does. Without them, a machine that is no node follows docker's context, or else uses the swarm in ~/.config/shoal/swarms.json.")}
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
