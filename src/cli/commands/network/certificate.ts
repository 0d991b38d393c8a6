// Defines the `davit certificate` commands, which manage TLS certificates for the host names of ingress routes and
// print the cluster's internal CA certificate.

import { resolve } from "node:path";
import { buildCommand } from "@stricli/core";
import { readDiskFile } from "#compose-disk/read-file.ts";
import { textOfFile } from "#compose/tree/disk.ts";
import { DavitError } from "#core/base/errors.ts";
import { type CliContext, type Commands, JSON_FLAG, printResult, printJson } from "../../base/context.ts";
import { completeCertificateNames, singleRefArgument } from "../../base/refs.ts";
import { renderTable, tableWidth, truncatedInPipe } from "../../render/table.ts";

/** davit certificate ls. A certificate's `trouble` is the last error in obtaining or renewing it. */
const certificateLs = buildCommand<{ readonly json: boolean }, [], CliContext>({
  docs: { brief: "list the TLS certificates" },
  parameters: { flags: { json: JSON_FLAG } },
  async func({ json }) {
    const client = await this.client();
    const certificates = await client("GET /v1/certificates");
    if (json) return printJson(this, certificates);
    if (certificates.length === 0)
      return printResult(this, "there are no certificates yet: davit gets them for ingress routes");
    const rows = certificates.map((certificate) => [
      certificate.name,
      certificate.source,
      certificate.state,
      certificate.notAfter?.slice(0, 10) ?? "-",
      certificate.renewsAt?.slice(0, 10) ?? "-",
      truncatedInPipe(certificate.issuer ?? "-", 40),
      truncatedInPipe(
        certificate.trouble === undefined
          ? ""
          : `${certificate.trouble}; next attempt: ${certificate.nextTryAt ?? "soon"}`,
        160,
      ),
    ]);
    printResult(
      this,
      renderTable(["NAME", "SOURCE", "STATE", "EXPIRES", "RENEWS", "ISSUER", "ERROR"], rows, tableWidth(this)),
    );
  },
});

type AddFlags = { readonly cert: string; readonly key: string };

/** davit certificate add NAME --cert FILE --key FILE */
const certificateAdd = buildCommand<AddFlags, [string], CliContext>({
  docs: { brief: "add your own certificate; if NAME is a host name, that host uses it" },
  parameters: {
    positional: singleRefArgument("NAME", "a host name, or a name by which routes refer to the certificate"),
    flags: {
      cert: {
        kind: "parsed",
        parse: String,
        brief: "PEM file with the certificate and its chain",
        placeholder: "FILE",
      },
      key: { kind: "parsed", parse: String, brief: "PEM file with the private key", placeholder: "FILE" },
    },
  },
  async func({ cert, key }, name) {
    const [certificatePem, keyPem] = [readPemFile(this, cert), readPemFile(this, key)];
    const client = await this.client();
    const view = await client("PUT /v1/certificates/{name}", { name, body: { certificatePem, keyPem } });
    printResult(
      this,
      `added ${view.name} for ${view.hosts.join(", ")}; it expires on ${view.notAfter?.slice(0, 10) ?? "?"}`,
    );
  },
});

function readPemFile(context: CliContext, path: string): string {
  const result = textOfFile(readDiskFile(resolve(context.cwd, path)));
  if ("text" in result) return result.text;
  throw new DavitError("invalid_input", `cannot read ${path}: it ${result.error}`, { hint: "name a PEM file" });
}

/** davit certificate renew NAME */
const certificateRenew = buildCommand<Record<never, never>, [string], CliContext>({
  docs: { brief: "renew a certificate now" },
  parameters: { positional: singleRefArgument("NAME", "name of the certificate", completeCertificateNames), flags: {} },
  async func(_flags, name) {
    const client = await this.client();
    await client("POST /v1/certificates/{name}/renew", { name });
    printResult(this, `renewing ${name}; \`davit certificate ls\` shows the result`);
  },
});

/** davit certificate rm NAME */
const certificateRm = buildCommand<Record<never, never>, [string], CliContext>({
  docs: { brief: "remove a certificate that you added" },
  parameters: { positional: singleRefArgument("NAME", "name of the certificate", completeCertificateNames), flags: {} },
  async func(_flags, name) {
    const client = await this.client();
    await client("DELETE /v1/certificates/{name}", { name });
    printResult(this, `removed ${name} from the coordinator and the nodes`);
  },
});

/** davit certificate authority */
const certificateAuthority = buildCommand<{ readonly json: boolean }, [], CliContext>({
  docs: { brief: "print the certificate of the cluster's internal CA, for clients that should trust it" },
  parameters: { flags: { json: JSON_FLAG } },
  async func({ json }) {
    const client = await this.client();
    const authority = await client("GET /v1/authority");
    if (json) return printJson(this, authority);
    this.process.stdout.write(authority.certificatePem);
  },
});

export const CERTIFICATE_COMMANDS: Commands = {
  ls: certificateLs,
  add: certificateAdd,
  renew: certificateRenew,
  rm: certificateRm,
  authority: certificateAuthority,
};
