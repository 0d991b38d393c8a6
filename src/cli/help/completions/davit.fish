function __davit_complete
  set -l typed (commandline -opc) (commandline -ct)
  davit __complete -- $typed[2..-1] 2>/dev/null
end
complete -c davit -a '(__davit_complete)'
