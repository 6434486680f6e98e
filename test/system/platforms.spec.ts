import assert from 'node:assert/strict'
import { chmod, chown, readdir, readFile, stat, symlink } from 'node:fs/promises'
import { join } from 'node:path'
import { createNode } from '../../src/index.ts'
import { lockFolder } from '../../src/storage/folder/folder-lock.ts'
import { connectControl } from '../../src/system/control/client.ts'
import { serveControl } from '../../src/system/control/server.ts'
import { syncFolder } from '../../src/system/folder.ts'
import { versionProblem } from '../../src/system/node-version.ts'
import { CertificateAuthority } from '../../src/system/tls/certificate-authority.ts'
import { temporaryFolder } from '../kit/folder.ts'

const NOBODY = 65_534

/** On Linux a pipe's name is a relative path, so this also changes the working directory. */
function simulate(platform: string, folder: string): Disposable {
  const [real, cwd] = [process.platform, process.cwd()]
  Object.defineProperty(process, 'platform', { value: platform })
  process.chdir(folder)
  return {
    [Symbol.dispose]: () => {
      Object.defineProperty(process, 'platform', { value: real })
      process.chdir(cwd)
    }
  }
}

async function startAndStop(dataDir: string): Promise<string> {
  await using node = await createNode({ dataDir, listen: [] })
  return String(node.peerId)
}

describe('platforms [fast]', () => {
  for (const platform of ['linux', 'darwin', 'win32']) {
    it(`${platform}: serves one control socket in a folder with a long path`, async () => {
      await using folder = await temporaryFolder()
      using _platform = simulate(platform, folder.path)
      const dataDir = join(folder.path, 'données/'.repeat(20))
      assert.equal(await connectControl(dataDir), undefined)
      {
        await using _server = await serveControl(dataDir, { ping: () => 'pong' })
        await symlink(dataDir, 'alias')
        for (const path of [dataDir, 'alias']) {
          await assert.rejects(serveControl(path, {}), /another node is running/)
          await using client = await connectControl(path)
          assert.equal(await client?.call('ping', null), 'pong')
        }
        assert.deepEqual(await readdir(dataDir), platform === 'win32' ? [] : ['control.sock'])
      }
      assert.deepEqual(await readdir(dataDir), [])
    })
  }

  it('win32: does not open a folder to sync it', async () => {
    await using folder = await temporaryFolder()
    const missing = join(folder.path, 'missing')
    await assert.rejects(syncFolder(missing), { code: 'ENOENT' })
    using _platform = simulate('win32', folder.path)
    await syncFolder(missing)
  })

  it("reserves the certificate authority's file name in any case", async () => {
    await using folder = await temporaryFolder()
    const authority = await CertificateAuthority.create(folder.path, 'test', 1)
    const key = await readFile(join(folder.path, 'ca.key'))
    for (const name of ['ca', 'CA', 'Ca']) await assert.rejects(authority.issue(name, ['localhost'], 1), /reserved/)
    assert.deepEqual(await readFile(join(folder.path, 'ca.key')), key)
  })

  it('names the supported Node.js versions', () => {
    for (const version of ['22.15.0', '24.0.0', '26.1.0']) assert.equal(versionProblem(version), undefined)
    for (const version of ['20.19.0', '22.14.0', '23.1.0']) assert.match(versionProblem(version)!, /22\.15/)
  })
})

describe('a Kubernetes volume', () => {
  it('is private again after fsGroup has opened it', async () => {
    await using folder = await temporaryFolder()
    await chmod(folder.path, 0o777)
    const peer = await startAndStop(folder.path)
    const paths = async () => (await readdir(folder.path, { recursive: true })).map((name) => join(folder.path, name))
    for (const path of await paths()) await chmod(path, (await stat(path)).isDirectory() ? 0o2770 : 0o660)
    assert.equal(await startAndStop(folder.path), peer)
    for (const path of await paths()) assert.equal((await stat(path)).mode & 0o077, 0, path)
    await chmod(join(folder.path, 'identity.key'), 0o440)
    assert.equal(await startAndStop(folder.path), peer)
    await chmod(join(folder.path, 'identity.key'), 0o664)
    await assert.rejects(startAndStop(folder.path), /has mode 664/)
  })

  // Only root can act as two users.
  if (process.geteuid?.() !== 0) return

  it('can be locked by a user who cannot change its mode', async () => {
    await using folder = await temporaryFolder()
    await chmod(folder.path, 0o777)
    process.seteuid!(NOBODY)
    try {
      await using _lock = await lockFolder(folder.path)
      const { uid, mode } = await stat(join(folder.path, 'claim.sock'))
      assert.deepEqual([uid, mode & 0o777], [NOBODY, 0o600])
    } finally {
      process.seteuid!(0)
    }
  })

  it("is refused if it is world-writable and holds another user's key", async () => {
    await using folder = await temporaryFolder()
    await chmod(folder.path, 0o777)
    await startAndStop(folder.path)
    await chown(join(folder.path, 'identity.key'), NOBODY, NOBODY)
    await assert.rejects(startAndStop(folder.path), /identity\.key belongs to another user/)
  })
})
