/** A minimal certificate authority, stored as a certificate, a key and a revocation list in one folder. */

import {
  createPrivateKey,
  generateKeyPairSync,
  type KeyObject,
  type KeyPairKeyObjectResult,
  randomBytes,
  X509Certificate
} from 'node:crypto'
import { rename, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { MeshError } from '../../../protocols/errors.ts'
import { makeFolder, syncFolder } from '../folder.ts'
import { readTextFile } from '../text-file.ts'
import { serialKey } from './crl-reader.ts'
import { derOf } from './revocations.ts'
import {
  type CertificateFields,
  certificateFor,
  contentOf,
  type ListContent,
  revocationList,
  rootCertificate,
  type Signer
} from './x509.ts'

const DAY_MS = 86_400_000

/** File names within the folder. */
export const AUTHORITY = { cert: 'ca.crt', key: 'ca.key', crl: 'ca.crl' } as const

export class CertificateAuthority {
  readonly #folder: string
  readonly #signer: Signer

  private constructor(folder: string, signer: Signer) {
    this.#folder = folder
    this.#signer = signer
  }

  /** Rejects with `ERR_IDENTITY` if one exists, since replacing it would invalidate its certificates. */
  static async create(folder: string, name: string, days: number): Promise<CertificateAuthority> {
    await makeFolder(folder)
    const keys = newKeys()
    await writeSecret(join(folder, AUTHORITY.key), keys.privateKey)
    const certificate = rootCertificate(fieldsOf(name, days), keys.privateKey)
    await replace(join(folder, AUTHORITY.cert), certificate.toString())
    const authority = new CertificateAuthority(folder, { certificate, key: keys.privateKey })
    await authority.#publish({ number: 0n, entries: [] })
    return authority
  }

  /** Rejects with `ERR_IDENTITY` if the folder has no authority. */
  static async open(folder: string): Promise<CertificateAuthority> {
    try {
      const certificate = new X509Certificate(await readTextFile(join(folder, AUTHORITY.cert)))
      const key = createPrivateKey(await readTextFile(join(folder, AUTHORITY.key)))
      if (key.asymmetricKeyType !== 'ec') throw new TypeError(`${AUTHORITY.key} is not an ECDSA key`)
      return new CertificateAuthority(folder, { certificate, key })
    } catch (cause) {
      const message = `${folder} has no certificate authority: make one with phoenix certificates create`
      throw new MeshError('ERR_IDENTITY', message, { cause, details: { folder } })
    }
  }

  /**
   * Writes `<file>.crt` and `<file>.key`, valid for servers and clients. Each file is replaced atomically, so running
   * nodes can reload it. `names` are hosts, addresses or URIs. Rejects with `ERR_USAGE` for an invalid name.
   */
  async issue(file: string, names: readonly string[], days: number): Promise<{ cert: string; key: string }> {
    const paths = { cert: join(this.#folder, `${file}.crt`), key: join(this.#folder, `${file}.key`) }
    // On macOS and Windows, CA.key and ca.key are one file.
    if (!/^[\w-][\w.-]*$/.test(file) || `${file.toLowerCase()}.key` === AUTHORITY.key) {
      throw new MeshError('ERR_USAGE', `The certificate file name ${file} is invalid or reserved`)
    }
    const { publicKey, privateKey } = newKeys()
    const certificate = certificateFor(fieldsOf(file, days), names, publicKey, this.#signer)
    await replace(paths.key, secretOf(privateKey), 0o600)
    await replace(paths.cert, certificate.toString())
    return paths
  }

  /** Revokes a certificate and returns its serial number. Rejects with `ERR_USAGE` unless this authority issued it. */
  async revoke(file: string): Promise<string> {
    const certificate = await readCertificate(file)
    if (!certificate.verify(this.#signer.certificate.publicKey))
      throw new MeshError('ERR_USAGE', `${file} is a certificate of another authority`)
    const serial = certificate.serialNumber.toLowerCase()
    const pem = await readTextFile(join(this.#folder, AUTHORITY.crl))
    const { number, entries } = contentOf(derOf(pem))
    const former = entries.filter((entry) => serialKey(entry.serial) !== serialKey(serial))
    await this.#publish({ number, entries: [...former, { serial, at: Date.now() }] })
    return serial
  }

  /** The new list's number is the time, and exceeds the former `number` even if the clock has gone back. */
  async #publish({ number, entries }: ListContent): Promise<void> {
    const now = Date.now()
    const der = revocationList({ number: number < now ? BigInt(now) : number + 1n, entries }, now, this.#signer)
    const lines = der.toString('base64').replace(/.{1,64}/g, '$&\n')
    await replace(join(this.#folder, AUTHORITY.crl), `-----BEGIN X509 CRL-----\n${lines}-----END X509 CRL-----\n`)
  }
}

async function readCertificate(file: string): Promise<X509Certificate> {
  try {
    return new X509Certificate(await readTextFile(file))
  } catch (cause) {
    throw new MeshError('ERR_USAGE', `${file} is not a readable certificate`, { cause })
  }
}

/** P-256 is supported by every common TLS library. */
function newKeys(): KeyPairKeyObjectResult {
  return generateKeyPairSync('ec', { namedCurve: 'P-256' })
}

function fieldsOf(subject: string, days: number): CertificateFields {
  return { subject, serial: randomBytes(16).toString('hex'), from: Date.now(), until: Date.now() + days * DAY_MS }
}

function secretOf(key: KeyObject): string {
  return key.export({ type: 'pkcs8', format: 'pem' }).toString()
}

async function writeSecret(path: string, key: KeyObject): Promise<void> {
  try {
    await writeFile(path, secretOf(key), { mode: 0o600, flag: 'wx', flush: true })
  } catch (cause) {
    throw new MeshError('ERR_IDENTITY', `${path} already exists or cannot be written`, { cause })
  }
}

/** Replaces a file atomically and durably. */
async function replace(path: string, text: string, mode = 0o644): Promise<void> {
  await writeFile(`${path}.new`, text, { mode, flush: true })
  await rename(`${path}.new`, path)
  await syncFolder(dirname(path))
}
