#compdef davit
_davit() {
  local -a found
  found=(${(f)"$(davit __complete -- "${(@)words[2,CURRENT]}" 2>/dev/null)"})
  if (( ${#found} )); then compadd -a found; else _files; fi
}
if [ "$funcstack[1]" = _davit ]; then _davit; else compdef _davit davit; fi
