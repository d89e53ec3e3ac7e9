# This script completes shoal in bash. The command computes the candidates and quotes them, and nothing here expands them.
# macOS ships bash 3.2, which has neither mapfile nor compopt.
_shoal() {
  local kind line
  COMPREPLY=()
  {
    IFS= read -r kind
    while IFS= read -r line; do COMPREPLY+=("$line"); done
  } < <("${1/#\~/$HOME}" __complete bash "${COMP_LINE:0:COMP_POINT}" "$2" 2>/dev/null)
  if ! type compopt >/dev/null 2>&1; then
    # Of two candidates, bash inserts the common prefix without a trailing space.
    if [[ ${#COMPREPLY[@]} == 1 && ${COMPREPLY[0]} == *= ]]; then COMPREPLY+=("${COMPREPLY[0]} "); fi
  elif [[ $kind == files ]]; then
    compopt -o default
  elif [[ ${COMPREPLY[0]-} == *= ]]; then
    compopt -o nospace
  fi
}
if type compopt >/dev/null 2>&1; then
  complete -F _shoal shoal
else
  complete -o default -F _shoal shoal
fi
