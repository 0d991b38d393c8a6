# Node.js. Debian keeps some of its built-in modules in files of their own.
packages nodejs
programs /usr/bin/node
files /usr/share/nodejs/{acorn,acorn-walk,cjs-module-lexer,undici}
