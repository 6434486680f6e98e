/** Encrypts private keys with a passphrase, as PKCS #8 with scrypt. */

import { createCipheriv, createPrivateKey, type KeyObject, randomBytes, scrypt } from 'node:crypto'
import { promisify } from 'node:util'

/**
 * scrypt (RFC 7914) parameters that OWASP recommends and that fit OpenSSL's default memory limit: 16 MiB, about 0.2 s.
 */
const COST = { N: 2 ** 14, r: 8, p: 5 }
const SALT_BYTES = 16
const IV_BYTES = 16

const LABEL = 'ENCRYPTED PRIVATE KEY'

const OID = {
  pbes2: '2a864886f70d01050d',
  scrypt: '2b06010401da47040b',
  aes256cbc: '60864801650304012a'
}

/**
 * Writes PEM that `openssl pkey -in FILE` can read (RFC 5958, RFC 8018, RFC 7914 §7). Node's own export uses PBKDF2
 * with 2,048 rounds, which is too cheap to resist GPU guessing.
 */
export async function encryptKey(key: KeyObject, passphrase: string): Promise<string> {
  const salt = randomBytes(SALT_BYTES)
  const iv = randomBytes(IV_BYTES)
  const secret = await promisify<string, Buffer, number, object, Buffer>(scrypt)(passphrase, salt, 32, COST)
  const cipher = createCipheriv('aes-256-cbc', secret, iv)
  const sealed = Buffer.concat([cipher.update(key.export({ type: 'pkcs8', format: 'der' })), cipher.final()])
  const cost = [COST.N, COST.r, COST.p].map(integer)
  const derivation = sequence(object(OID.scrypt), sequence(octets(salt), ...cost))
  const scheme = sequence(object(OID.aes256cbc), octets(iv))
  const der = sequence(sequence(object(OID.pbes2), sequence(derivation, scheme)), octets(sealed))
  const lines = der.toString('base64').match(/.{1,64}/g)!
  return [`-----BEGIN ${LABEL}-----`, ...lines, `-----END ${LABEL}-----`, ''].join('\n')
}

export function isEncryptedKey(pem: string): boolean {
  return pem.includes(`-----BEGIN ${LABEL}-----`)
}

/** Throws for a wrong passphrase or damaged input. The two cases are indistinguishable. */
export function decryptKey(pem: string, passphrase: string): KeyObject {
  return createPrivateKey({ key: pem, format: 'pem', passphrase })
}

// Minimal DER encoding: contents under 256 bytes and integers under 2¹⁵.

function tagged(tag: number, content: Uint8Array): Buffer {
  const head = content.length < 128 ? [tag, content.length] : [tag, 0x81, content.length]
  return Buffer.concat([Buffer.from(head), content])
}

function sequence(...parts: Uint8Array[]): Buffer {
  return tagged(0x30, Buffer.concat(parts))
}

function object(id: string): Buffer {
  return tagged(0x06, Buffer.from(id, 'hex'))
}

function octets(bytes: Uint8Array): Buffer {
  return tagged(0x04, bytes)
}

function integer(value: number): Buffer {
  return tagged(0x02, Buffer.from(value < 128 ? [value] : [value >> 8, value & 0xff]))
}
