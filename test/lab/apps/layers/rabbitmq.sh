# RabbitMQ with its HTTP API, which admits 'guest' from anywhere. As in the official image, the server takes over its
# folder and does not run as root, while a health check does. It keeps its data under its host name.
packages rabbitmq-server
cp --parents -a /usr/lib/erlang /usr/lib/rabbitmq /layer
programs /usr/lib/erlang/erts-*/bin/{beam.smp,epmd,erl_child_setup,inet_gethost} /usr/lib/erlang/lib/crypto-*/priv/lib/crypto.so
mkdir -p /layer/usr/bin
ln -s /usr/lib/erlang/bin/{erl,escript} /usr/lib/rabbitmq/bin/rabbitmq-{server,diagnostics,env,defaults} /layer/usr/bin
install -d -o 999 -g 999 /layer/var/lib/rabbitmq /layer/var/log/rabbitmq
write /etc/passwd <<'END'
root:x:0:0::/var/lib/rabbitmq:/bin/sh
rabbitmq:x:999:999::/var/lib/rabbitmq:/bin/sh
END
write /etc/rabbitmq/enabled_plugins <<<'[rabbitmq_management].'
write /etc/rabbitmq/rabbitmq.conf <<'END'
loopback_users.guest = false
log.console = true
END
write /usr/bin/start-rabbitmq 755 <<'END'
#!/bin/sh -e
chown -R 999 /var/lib/rabbitmq
exec /usr/bin/setpriv --reuid 999 --regid 999 --clear-groups "$@"
END
