/** `phoenix certificates`: creates a certificate authority, and issues and revokes TLS certificates. */

import { join } from 'node:path'
import { type Command, InvalidArgumentError } from 'commander'
import { MeshError } from '../../../../protocols/errors.ts'
import type { Register } from '../../cli.ts'
import { examples, withJson } from '../../options.ts'
import { Output } from '../../output.ts'

interface Flags {
  folder: string
  days: number
  name: string
  roles?: boolean
  json?: boolean
}

/** Default validity periods, in line with public certificate authorities. */
const DAYS = { authority: 3_650, certificate: 90 }

export const certificates: Register = (program, cli) => {
  const group = program
    .command('certificates')
    .description('Manage certificates for the roles of nodes and for the gateways')
  withFolder(group.command('create').description('Create a certificate authority; fails if one exists'), DAYS.authority)
    .option('--name <name>', "the authority's common name", 'phoenix')
    .addHelpText('after', examples('certificates create --folder ./certificates'))
    .action(async (flags: Flags) => {
      const { AUTHORITY, CertificateAuthority } = await import('../../../system/tls/certificate-authority.ts')
      await CertificateAuthority.create(flags.folder, flags.name, flags.days)
      const { cert, crl } = AUTHORITY
      new Output(cli, flags).value({ folder: flags.folder, cert, crl }, `${flags.folder}: ${cert}, ${crl}`)
    })
  withFolder(group.command('issue').description('Issue or renew a certificate and its key'), DAYS.certificate)
    .argument('<file>', 'base name of the .crt and .key files')
    .argument('[names...]', 'host names, IP addresses or URIs to certify (default: the base name)')
    .option('--roles', 'treat each argument as a role, and issue one certificate for each')
    .addHelpText(
      'after',
      examples('certificates issue --roles api worker ledger', 'certificates issue gateway localhost 127.0.0.1')
    )
    .action(async (first: string, rest: string[], flags: Flags) => {
      const files = flags.roles ? [first, ...rest] : [first]
      const invalid = files.find((file) => !/^[\w.-]+$/.test(file))
      if (invalid !== undefined)
        throw new MeshError('ERR_USAGE', `${invalid} is not a valid file name. Use letters, digits, ".", "_" and "-".`)
      const { CertificateAuthority } = await import('../../../system/tls/certificate-authority.ts')
      const authority = await CertificateAuthority.open(flags.folder)
      for (const file of files) {
        const issued = await authority.issue(file, flags.roles || rest.length === 0 ? [file] : rest, flags.days)
        new Output(cli, flags).value(issued, `${issued.cert}\n${issued.key}`)
      }
    })
  withFolder(group.command('revoke').description('Add a certificate to the revocation list'))
    .argument('<certificate>', 'the certificate file')
    .addHelpText('after', examples('certificates revoke ./certificates/shop.crt'))
    .action(async (certificate: string, flags: Flags) => {
      const { AUTHORITY, CertificateAuthority } = await import('../../../system/tls/certificate-authority.ts')
      const serial = await (await CertificateAuthority.open(flags.folder)).revoke(certificate)
      const output = new Output(cli, flags)
      output.value({ serial }, `revoked ${serial}`)
      output.note(
        `Unless a node reads this folder, copy ${join(flags.folder, AUTHORITY.crl)} to one running node: beside its ca file, or over its crl file if it has one.\n` +
          'That node passes the list to the others. `phoenix doctor` there shows the list, and the peers that lack it.'
      )
    })
}

function withFolder(command: Command, days?: number): Command {
  withJson(command).option('--folder <folder>', "the authority's folder", './certificates')
  return days === undefined ? command : command.option('--days <days>', 'the validity period', wholeDays, days)
}

function wholeDays(text: string): number {
  const days = Number(text)
  if (!Number.isInteger(days) || days < 1 || days > 36_500) throw new InvalidArgumentError('must be 1 to 36500')
  return days
}
