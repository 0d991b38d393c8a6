#!/bin/sh
# Copies its standard input to the named pipe `in`, and the named pipe `out` to its output. Both lie beside this script.
# Like ssh, it exits when the program at the other end does. It ignores its arguments.
folder=${0%/*}
# A background command would read /dev/null, so it gets the standard input as descriptor 5.
exec 2>/dev/null 3>"$folder/in" 4<"$folder/out" 5<&0
cat <&5 >&3 4<&- &
exec cat <&4 3>&-
