/** Loads and validates TLS credentials, and sets the protocol versions and cipher suites. */

import { constants, createPrivateKey, X509Certificate } from 'node:crypto'
import { createSecureContext, type SecureContextOptions } from 'node:tls'
import { MeshError } from '../../../protocols/errors.ts'
import { CIPHER_SUITES } from '../../../protocols/http2/constants.ts'
import { readPem } from '../pem.ts'

/** Each value is a PEM string or a file path. */
export interface Credentials {
  cert?: string | undefined
  key?: string | undefined
  /** Trusted authorities. Default: those built into Node.js. */
  ca?: string | undefined
  /** Revocation lists. If set, authorities without a list are no longer trusted. */
  crl?: string | undefined
}

export type SecureOptions = SecureContextOptions & { cert?: string; key?: string; ca?: string; crl?: string[] }

const LIST = /-----BEGIN X509 CRL-----[^-]+-----END X509 CRL-----/g

export function listsIn(pem: string): string[] {
  return pem.match(LIST) ?? []
}

/**
 * Allows TLS 1.3, and TLS 1.2 with forward-secret suites. Rejects with `ERR_CONFIG` naming the invalid option under the
 * configuration path `at`.
 */
export async function secureOptions(credentials: Credentials, at: string): Promise<SecureOptions> {
  const options: SecureOptions = {
    minVersion: 'TLSv1.2',
    ciphers: CIPHER_SUITES.join(':'),
    honorCipherOrder: true,
    // A resumed session would skip the expiry and revocation checks.
    secureOptions: constants.SSL_OP_NO_TICKET
  }
  for (const name of ['cert', 'key', 'ca'] as const) {
    const given = credentials[name]
    if (given !== undefined) options[name] = await readPem(given, `${at}.${name}`)
  }
  if (credentials.crl !== undefined) {
    options.crl = listsIn(await readPem(credentials.crl, `${at}.crl`))
  }
  check(options, at)
  return options
}

/** Validates early, because OpenSSL reports many errors only in a handshake and without naming the file. */
function check({ cert, key, ca, crl, ...options }: SecureOptions, at: string): void {
  const own = checkPem(`${at}.cert`, 'is not a certificate', cert, (text) => new X509Certificate(text))
  const secret = checkPem(`${at}.key`, 'is not a private key, or needs a passphrase', key, createPrivateKey)
  if (own && !secret) throw credentialError(`${at}.key`, 'must be given with cert')
  if (own && secret && !own.checkPrivateKey(secret))
    throw credentialError(`${at}.key`, 'is not the key of the certificate')
  checkPem(`${at}.ca`, 'is not a certificate', ca, (text) => new X509Certificate(text))
  if (crl?.length === 0) throw credentialError(`${at}.crl`, 'contains no certificate revocation list')
  checkPem(`${at}.crl`, 'is not a valid certificate revocation list', crl, (lists) =>
    createSecureContext({ crl: lists })
  )
  checkPem(`${at}.cert`, 'cannot be used', { ...options, cert, key, ca }, createSecureContext)
}

function checkPem<From, To>(
  key: string,
  what: string,
  given: From | undefined,
  parse: (given: From) => To
): To | undefined {
  try {
    return given === undefined ? undefined : parse(given)
  } catch (cause) {
    // OpenSSL says only "no start line" about a file of the wrong kind.
    const label = typeof given === 'string' ? /-----BEGIN ([A-Z0-9 ]+)-----/.exec(given)?.[1] : undefined
    const found = label === undefined ? '' : `; it starts with BEGIN ${label}`
    throw credentialError(key, `${what}: ${(cause as Error).message}${found}`, cause)
  }
}

export function credentialError(key: string, what: string, cause?: unknown): MeshError {
  return new MeshError('ERR_CONFIG', `${key} ${what}`, { cause, details: { key } })
}
