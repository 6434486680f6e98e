import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { chmod, mkdir, mkdtemp, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { generateKeyPair, privateKeyToProtobuf } from '@libp2p/crypto/keys'
import { IDENTITY_FILE, loadIdentity } from '../../src/network/crypto/identity.ts'
import { needs } from '../kit/programs.ts'

describe('the identity [fast]', () => {
  let dir: string
  const file = () => join(dir, IDENTITY_FILE)
  const refused = (pattern: RegExp) => (error: Error & { code?: string }) => {
    assert.equal(error.code, 'ERR_IDENTITY')
    assert.ok(error.message.includes(file()), 'the message names the file')
    assert.match(error.message, pattern)
    return true
  }

  beforeEach(async () => {
    dir = await mkdtemp(join(tmpdir(), 'phoenix-identity-'))
  })
  afterEach(() => rm(dir, { recursive: true, force: true }))

  it('is fresh each time without a data folder', async () => {
    assert.notEqual((await loadIdentity()).peer, (await loadIdentity()).peer)
  })

  it('is created once with owner-only access, and reloaded', async () => {
    const nested = join(dir, 'deep', 'data')
    const first = await loadIdentity(nested)
    assert.equal((await stat(join(nested, IDENTITY_FILE))).mode & 0o777, 0o600)
    assert.deepEqual(await readdir(nested), [IDENTITY_FILE])
    assert.equal((await loadIdentity(nested)).peer, first.peer)
  })

  it('is the same for processes that start concurrently', async () => {
    const all = await Promise.all(Array.from({ length: 8 }, () => loadIdentity(dir)))
    assert.equal(new Set(all.map(({ peer }) => peer)).size, 1)
    assert.deepEqual(await readdir(dir), [IDENTITY_FILE])
  })

  it('refuses an empty file', async () => {
    await writeFile(file(), '', { mode: 0o600 })
    await assert.rejects(loadIdentity(dir), refused(/is empty; take the key from a backup/))
    assert.equal((await stat(file())).size, 0, 'and leaves it as it is')
  })

  it('refuses a truncated or corrupt file', async () => {
    const key = privateKeyToProtobuf(await generateKeyPair('Ed25519'))
    for (const bytes of [key.subarray(0, 30), Buffer.from('nonsense'), Buffer.alloc(5_000, 1)]) {
      await writeFile(file(), bytes, { mode: 0o600 })
      await assert.rejects(loadIdentity(dir), refused(/corrupt|too large to be a key/))
    }
  })

  it('refuses a key with a damaged byte in either half', async () => {
    const key = privateKeyToProtobuf(await generateKeyPair('Ed25519'))
    for (let at = key.length - 64; at < key.length; at++) {
      const damaged = Buffer.from(key)
      damaged[at]! ^= 1
      await writeFile(file(), damaged, { mode: 0o600 })
      await assert.rejects(loadIdentity(dir), refused(/corrupt|too large to be a key|not Ed25519/), `byte ${at}`)
    }
  })

  it('refuses another kind of key', async () => {
    await writeFile(file(), privateKeyToProtobuf(await generateKeyPair('secp256k1')), { mode: 0o600 })
    await assert.rejects(loadIdentity(dir), refused(/not Ed25519/))
  })

  it('refuses a key that others can read, and suggests the fix', async () => {
    await loadIdentity(dir)
    await chmod(file(), 0o640)
    await assert.rejects(loadIdentity(dir), refused(/has mode 640.*chmod 600 /))
  })

  describe('with a passphrase', () => {
    const passphrase = 'correct horse battery'

    needs('openssl').it('is encrypted in a form that openssl reads [slow]', async () => {
      const { peer, privateKey } = await loadIdentity(dir, passphrase)
      assert.equal((await stat(file())).mode & 0o777, 0o600)
      assert.equal((await loadIdentity(dir, passphrase)).peer, peer)
      const key = execFileSync('openssl', [
        'pkey',
        '-in',
        file(),
        '-passin',
        `pass:${passphrase}`,
        '-pubout',
        '-outform',
        'DER'
      ])
      assert.deepEqual(new Uint8Array(key.subarray(-32)), privateKey.publicKey.raw)
    })

    it('encrypts an existing plain key [slow]', async () => {
      const { peer, privateKey } = await loadIdentity(dir)
      assert.equal((await loadIdentity(dir, passphrase)).peer, peer)
      const kept = await readFile(file())
      assert.ok(!kept.includes(Buffer.from(privateKey.raw.subarray(0, 32))))
      assert.deepEqual(await readdir(dir), [IDENTITY_FILE])
      assert.equal((await loadIdentity(dir, passphrase)).peer, peer)
    })

    it('refuses a wrong or missing passphrase, and a damaged file [slow]', async () => {
      await loadIdentity(dir, passphrase)
      await assert.rejects(loadIdentity(dir, 'another passphrase'), refused(/cannot be decrypted: the passphrase/))
      await assert.rejects(loadIdentity(dir), refused(/is encrypted; give its passphrase .*PHOENIX_PASSPHRASE/))
      const kept = await readFile(file(), 'latin1')
      const at = kept.lastIndexOf('\n-----END') - 20
      await writeFile(file(), `${kept.slice(0, at)}${kept[at] === 'A' ? 'B' : 'A'}${kept.slice(at + 1)}`)
      await assert.rejects(loadIdentity(dir, passphrase), refused(/cannot be decrypted|is corrupt/))
    })

    it('refuses a key that does not match the recorded PeerId [slow]', async () => {
      await loadIdentity(dir, passphrase)
      const { peer } = await loadIdentity()
      const kept = await readFile(file(), 'latin1')
      await writeFile(file(), kept.replace(/PeerId: .*/, `PeerId: ${peer}`))
      await assert.rejects(loadIdentity(dir, passphrase), refused(/is corrupt/))
    })
  })

  it('refuses an unreadable file', async () => {
    await mkdir(file())
    await assert.rejects(loadIdentity(dir), refused(/cannot be read \(EISDIR\)/))
  })

  it('refuses a dataDir that is not a folder', async () => {
    const blocked = join(dir, 'blocked')
    await writeFile(blocked, 'a file')
    await assert.rejects(loadIdentity(blocked), { code: 'ERR_IDENTITY' })
  })
})
