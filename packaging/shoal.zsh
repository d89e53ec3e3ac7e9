#compdef shoal
# This script completes shoal in zsh. The command computes the candidates, and zsh quotes them.
_shoal() {
  local -a answer described options
  local line word
  answer=("${(@f)$("${${(Q)words[1]}/#\~/$HOME}" __complete zsh "${(@Q)words[2,CURRENT-1]}" "${(Q)PREFIX}" 2>/dev/null)}")
  if [[ $answer[1] == files ]]; then
    compset -P '--[^=]##='
    _files
    return
  fi
  for line in "${(@)answer[2,-1]}"; do
    word=${line%%$'\t'*}
    [[ $word == *= ]] && options=(-S '')
    # _describe reads a colon as the start of the description, and removes one level of backslashes.
    word=${${word//\\/\\\\}//:/\\:}
    [[ $line == *$'\t'* ]] && word+=:${line#*$'\t'}
    described+=("$word")
  done
  _describe shoal described "${options[@]}"
}

if [[ $funcstack[1] == _shoal ]]; then
  _shoal "$@"
else
  compdef _shoal shoal
fi
