/** A certificate authority for TLS tests. */

import { execFile } from 'node:child_process'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { temporaryFolder } from './folder.ts'

const openssl = (...given: string[]) => promisify(execFile)('openssl', given)
const KEY = ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:prime256v1', '-nodes']

export interface Certificate {
  readonly cert: string
  readonly key: string
}

export interface Authority {
  readonly ca: string
  /** Takes alternative names in OpenSSL syntax, such as `'DNS:planner.example'`. */
  issue(names: string): Promise<Certificate>
}

export const LOOPBACK = 'DNS:localhost,IP:127.0.0.1'

/** Issues certificates that are trusted only by clients given `ca`. */
export async function authority(): Promise<Authority> {
  await using folder = await temporaryFolder()
  const [caKey, caCert] = [join(folder.path, 'ca.key'), join(folder.path, 'ca.crt')]
  await openssl('req', '-x509', ...KEY, '-keyout', caKey, '-out', caCert, '-days', '2', '-subj', '/CN=tests')
  const [ca, secret] = [await readFile(caCert, 'utf8'), await readFile(caKey, 'utf8')]
  const issue = async (names: string): Promise<Certificate> => {
    await using own = await temporaryFolder()
    const at = (name: string): string => join(own.path, name)
    await Promise.all([writeFile(at('ca.crt'), ca), writeFile(at('ca.key'), secret)])
    const signed = ['-CA', at('ca.crt'), '-CAkey', at('ca.key'), '-days', '2', '-subj', '/CN=anybody']
    const usage = ['-addext', `subjectAltName=${names}`, '-addext', 'basicConstraints=critical,CA:FALSE']
    await openssl('req', '-x509', ...KEY, '-keyout', at('own.key'), '-out', at('own.crt'), ...signed, ...usage)
    return { cert: await readFile(at('own.crt'), 'utf8'), key: await readFile(at('own.key'), 'utf8') }
  }
  return { ca, issue }
}
