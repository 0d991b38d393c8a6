# The parts of the C library that programs from conda-forge expect of their system.
files /lib/*-linux-gnu/lib{m,dl,rt,pthread,resolv}.so.?
