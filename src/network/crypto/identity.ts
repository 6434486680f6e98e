/** Loads, creates and optionally encrypts the node's Ed25519 identity file. */

import { readFile, stat } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import {
  generateKeyPair,
  generateKeyPairFromSeed,
  privateKeyFromProtobuf,
  privateKeyToProtobuf
} from '@libp2p/crypto/keys'
import type { Ed25519PrivateKey, PeerId } from '@libp2p/interface'
import { peerIdFromPrivateKey } from '@libp2p/peer-id'
import { MeshError } from '../../../protocols/errors.ts'
import { internalize } from '../../base/core/internalize.ts'
import { shellWord } from '../../base/shell-word.ts'
import { foreignIdentityError } from '../../storage/errors.ts'
import { FileDisk } from '../../storage/file-disk.ts'
import { checkFolder, type FolderState } from '../../storage/folder/folder-check.ts'
import { FolderFiles } from '../../storage/folder/folder-files.ts'
import { decryptKey, encryptKey, isEncryptedKey } from '../../system/encrypted-key.ts'
import { makeFolder } from '../../system/folder.ts'
import { createPrivateFile, looseMode, replacePrivateFile } from '../../system/private-file.ts'
import { privateKeyOf } from '../../system/private-key.ts'
import { cacheSigningKey } from './ed25519.ts'

export interface Identity {
  readonly privateKey: Ed25519PrivateKey
  readonly peerId: PeerId
  /** The PeerId as text. */
  readonly peer: string
}

/** File name within `dataDir`. */
export const IDENTITY_FILE = 'identity.key'

/** A key takes 68 bytes, or about 400 when encrypted. */
const MAX_FILE_BYTES = 4_096
/** Header of an encrypted key. It identifies the node without the passphrase and verifies the decrypted key. */
const PEER_LINE = 'PeerId: '

/**
 * Loads the identity from `dataDir`, creating it on first use. Without `dataDir` the identity is ephemeral. With a
 * passphrase the file is encrypted, even if it was plain before.
 *
 * Throws `ERR_IDENTITY` if the file is unusable, or is missing from a folder that holds data. It is never replaced
 * silently, because peers, the outbox and Raft votes are bound to the identity.
 *
 * @example
 * const identity = await loadIdentity('./data', process.env.PHOENIX_PASSPHRASE)
 */
export async function loadIdentity(dataDir?: string, passphrase?: string): Promise<Identity> {
  if (dataDir === undefined) return identityOf(await generateKeyPair('Ed25519'))
  const known = await readIdentity(dataDir, passphrase)
  if (known !== undefined && (known.encrypted || passphrase === undefined)) return known
  const file = join(dataDir, IDENTITY_FILE)
  const state = await folderState(dataDir)
  if (known === undefined && state?.used) {
    // Another process may have initialised the folder meanwhile.
    const created = await readIdentity(dataDir, passphrase)
    if (created !== undefined) return created
    throw lostIdentityError(dataDir, state)
  }
  if (known !== undefined && state?.owner !== undefined && state.owner !== known.peer) {
    throw foreignIdentityError(state.owner, known.peer)
  }
  const identity = known ?? identityOf(await generateKeyPair('Ed25519'))
  try {
    await makeFolder(dataDir)
    await (known === undefined ? createPrivateFile : replacePrivateFile)(
      file,
      await encodeIdentity(identity, passphrase)
    )
  } catch (cause) {
    const advice = 'make the folder writable or choose another dataDir'
    throw unusable(file, `cannot be written (${reasonOf(cause)}); ${advice}`, cause)
  }
  // Read it back, because another process may have created the file first.
  const stored = known ?? (await readIdentity(dataDir, passphrase))
  if (stored === undefined) throw unusable(file, 'is a link to a missing file; mount the key, or remove the link')
  return stored
}

/** Resolves with undefined if the folder cannot be read. Opening or verifying the store reports that. */
export function folderState(dataDir: string): Promise<FolderState | undefined> {
  return checkFolder(FolderFiles.in(new FileDisk(dataDir))).catch(() => undefined)
}

/** `ERR_IDENTITY` for a folder that holds data but no key. */
export function lostIdentityError(dataDir: string, state: FolderState): MeshError {
  return unusable(join(dataDir, IDENTITY_FILE), `${describeLostKey(state)}; ${keyRemedy(dataDir)}`)
}

export function describeLostKey({ owner }: FolderState): string {
  return `is missing, but the folder holds the data of ${owner ?? 'a node'}`
}

/** What to do about a key that is missing, damaged or another node's. */
export function keyRemedy(dataDir: string): string {
  const command = `tar -xzf BACKUP.tar.gz -C ${shellWord(dataDir)} ${IDENTITY_FILE}`
  return `take the key from a backup of this node with \`${command}\`, or use an empty folder to start as a new node`
}

/** The 32-byte RFC 8032 private key. libp2p appends the public key to it. */
export function seedOf({ privateKey }: Identity): Uint8Array {
  return privateKey.raw.subarray(0, 32)
}

/** Read-only form of `loadIdentity`. Returns undefined if there is no file. Rejects with `ERR_IDENTITY`. */
export async function readIdentity(
  dataDir: string,
  passphrase?: string
): Promise<(Identity & { encrypted: boolean }) | undefined> {
  const file = join(dataDir, IDENTITY_FILE)
  const bytes = await readPrivately(file)
  return bytes && parseIdentity(file, bytes, passphrase)
}

/** Decodes and checks the content of an identity file. Rejects with `ERR_IDENTITY`. */
export async function parseIdentity(
  file: string,
  bytes: Buffer,
  passphrase?: string
): Promise<Identity & { encrypted: boolean }> {
  if (bytes.length === 0) throw unusable(file, `is empty; ${keyRemedy(dirname(file))}`)
  if (bytes.length > MAX_FILE_BYTES)
    throw unusable(file, `is too large to be a key (${bytes.length} bytes); ${keyRemedy(dirname(file))}`)
  const text = bytes.toString('latin1')
  const encrypted = isEncryptedKey(text)
  return { ...(await (encrypted ? decryptIdentity(file, text, passphrase) : decodeIdentity(file, bytes))), encrypted }
}

/** The PeerId that an encrypted identity file names. It is not verified. */
export function declaredPeer(text: string): string | undefined {
  return text.startsWith(PEER_LINE) ? text.slice(PEER_LINE.length).split('\n', 1)[0] : undefined
}

async function readPrivately(file: string): Promise<Buffer | undefined> {
  try {
    const mode = looseMode((await stat(file)).mode)
    const bytes = await readFile(file)
    if (mode === undefined) return bytes
    throw unusable(file, `has mode ${mode}, so other users could impersonate this node: chmod 600 ${file}`)
  } catch (cause) {
    if (cause instanceof MeshError) throw cause
    if ((cause as NodeJS.ErrnoException).code === 'ENOENT') return undefined
    throw unusable(file, `cannot be read (${reasonOf(cause)}); give this user read access`, cause)
  }
}

async function encodeIdentity(identity: Identity, passphrase: string | undefined): Promise<Buffer> {
  if (passphrase === undefined) return Buffer.from(privateKeyToProtobuf(identity.privateKey))
  const pem = await encryptKey(privateKeyOf('ed25519', seedOf(identity)), passphrase)
  return Buffer.from(`${PEER_LINE}${identity.peer}\n${pem}`)
}

async function decryptIdentity(file: string, text: string, passphrase: string | undefined): Promise<Identity> {
  if (passphrase === undefined) {
    throw unusable(
      file,
      'is encrypted; give its passphrase as security.passphrase, or to the command as PHOENIX_PASSPHRASE'
    )
  }
  let seed: Buffer
  try {
    seed = Buffer.from(decryptKey(text, passphrase).export({ format: 'jwk' }).d!, 'base64url')
  } catch (cause) {
    throw unusable(file, 'cannot be decrypted: the passphrase is wrong or the file is damaged', cause)
  }
  const identity = identityOf(await generateKeyPairFromSeed('Ed25519', seed))
  if (text.startsWith(`${PEER_LINE}${identity.peer}\n`)) return identity
  throw unusable(file, `is corrupt; ${keyRemedy(dirname(file))}`)
}

async function decodeIdentity(file: string, bytes: Uint8Array): Promise<Identity> {
  try {
    const key = privateKeyFromProtobuf(bytes)
    if (key.type === 'Ed25519') {
      await checkKeyPair(key)
      return identityOf(key)
    }
  } catch (cause) {
    throw unusable(file, `is corrupt; ${keyRemedy(dirname(file))}`, cause)
  }
  throw unusable(file, `holds a key that is not Ed25519; ${keyRemedy(dirname(file))}`)
}

/** The file also holds the public key. With a mismatched pair the node would start but fail every handshake. */
async function checkKeyPair(key: Ed25519PrivateKey): Promise<void> {
  const probe = Buffer.from(IDENTITY_FILE)
  if (!(await key.publicKey.verify(probe, await key.sign(probe))))
    throw new Error('The public and private keys do not match')
}

function identityOf(privateKey: Ed25519PrivateKey): Identity {
  const peerId = peerIdFromPrivateKey(privateKey)
  cacheSigningKey(privateKey)
  return { privateKey, peerId, peer: internalize(peerId.toString()) }
}

function unusable(file: string, what: string, cause?: unknown): MeshError {
  return new MeshError('ERR_IDENTITY', `The identity file ${file} ${what}`, {
    cause,
    details: { key: 'dataDir', file }
  })
}

function reasonOf(cause: unknown): string {
  return (cause as NodeJS.ErrnoException).code ?? String(cause)
}
