# Runs Debian's aiosmtpd on three loopback ports: without TLS, with STARTTLS, and with TLS from the start. The last two
# require a login. Prints the ports, and then each mail as Python's parser reads it, as one line of JSON.
# Usage: mail-server.py CERTIFICATE KEY USER PASSWORD

import asyncio
import email
import email.policy
import json
import ssl
import sys

from aiosmtpd.smtp import SMTP, AuthResult

certificate, key, user, password = sys.argv[1:]


class Handler:
    async def handle_RCPT(self, server, session, envelope, address, options):
        if address.startswith("nobody@"):
            return "550 no such mailbox"
        envelope.rcpt_tos.append(address)
        return "250 OK"

    async def handle_DATA(self, server, session, envelope):
        message = email.message_from_bytes(envelope.content, policy=email.policy.default)
        headers = {name.lower(): str(value) for name, value in message.items()}
        print(json.dumps({"to": envelope.rcpt_tos, "headers": headers, "text": message.get_content()}), flush=True)
        return "250 OK"

    async def handle_MAIL(self, server, session, envelope, address, options):
        if server.transport.get_extra_info("ssl_object") is not None and not session.authenticated:
            return "530 log in first"
        envelope.mail_from = address
        return "250 OK"


def authenticate(server, session, envelope, mechanism, login):
    return AuthResult(success=(login.login.decode(), login.password.decode()) == (user, password), handled=False)


async def listen(implicit_tls=None, **options):
    def connect():
        return SMTP(Handler(), hostname="mail.test", authenticator=authenticate, auth_require_tls=False, **options)

    server = await asyncio.get_running_loop().create_server(connect, "127.0.0.1", 0, ssl=implicit_tls)
    return server.sockets[0].getsockname()[1]


async def main():
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    tls.load_cert_chain(certificate, key)
    ports = {
        "plain": await listen(),
        "startTls": await listen(tls_context=tls, require_starttls=True),
        "implicitTls": await listen(implicit_tls=tls),
    }
    print(json.dumps(ports), flush=True)
    await asyncio.Event().wait()


asyncio.run(main())
