# This script completes shoal in bash. The command computes the candidates and quotes them, and nothing here expands them.
_shoal() {
  local -a answer
  mapfile -t answer < <("${1/#\~/$HOME}" __complete bash "${COMP_LINE:0:COMP_POINT}" "$2" 2>/dev/null)
  COMPREPLY=("${answer[@]:1}")
  if [[ ${answer[0]-} == files ]]; then
    compopt -o default
  elif [[ ${COMPREPLY[0]-} == *= ]]; then
    compopt -o nospace
  fi
}
complete -F _shoal shoal
