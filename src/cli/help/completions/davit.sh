# shellcheck shell=bash disable=SC2207 # the bash of macOS has no mapfile
_davit() {
  local IFS=$'\n'
  COMPREPLY=($(compgen -W "$(davit __complete -- "${COMP_WORDS[@]:1:COMP_CWORD}" 2>/dev/null)" -- "${COMP_WORDS[COMP_CWORD]}"))
  [[ ${COMPREPLY[0]} == *= ]] && compopt -o nospace
}
complete -o default -F _davit davit
