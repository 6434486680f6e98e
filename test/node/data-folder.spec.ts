import assert from 'node:assert/strict'
import { chmod, cp, mkdir, readdir, readFile, rename, rm, symlink, utimes, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { mock } from 'node:test'
import { readFiles } from '../../scripts/upgrade/fixtures.ts'
import type { Disk } from '../../src/base/ports.ts'
import { openControlSocket } from '../../src/cli/serve.ts'
import { createNode, type KeyValueGroup } from '../../src/index.ts'
import { loadIdentity } from '../../src/network/crypto/identity.ts'
import { createNodeOn } from '../../src/node/create.ts'
import { FileDisk } from '../../src/storage/file-disk.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { hostProcess } from '../kit/host-process.ts'

const script = new URL('../integration/scripts.ts', import.meta.url)
const taken = { code: 'ERR_CONFIG', details: { key: 'dataDir' } }

function refusesWith(expected: { code: string; details: object }) {
  return (error: { code: string; details: Record<string, unknown> }) => {
    assert.equal(error.code, expected.code)
    assert.deepEqual({ ...error.details, ...expected.details }, error.details)
    return true
  }
}

describe('the data folder of a node', () => {
  it('is locked by one process, and can be taken over after that process is killed', async () => {
    await using folder = await temporaryFolder()
    await using host = await hostProcess(script, { dataDir: folder.path }, {})
    await assert.rejects(createNode({ dataDir: folder.path }), refusesWith(taken))
    await host.kill()
    await using node = await createNode({ dataDir: folder.path })
    assert.equal(String(node.peerId), host.peerId)
  })

  it('is locked by one node, and is released when that node stops or fails to start [fast]', async () => {
    await using folder = await temporaryFolder()
    const first = await createNode({ dataDir: folder.path })
    await assert.rejects(createNode({ dataDir: folder.path }), refusesWith(taken))
    await first.stop()
    const listen = ['/ip4/203.0.113.1/tcp/4001']
    await assert.rejects(createNode({ dataDir: folder.path, listen }), { code: 'ERR_LISTEN' })
    await using second = await createNode({ dataDir: folder.path })
    assert.equal(String(second.peerId), String(first.peerId))
  })

  it('is released when a node is stopped during start-up', async () => {
    await using folder = await temporaryFolder()
    const node = await createNode({ dataDir: folder.path, start: false })
    const starting = assert.rejects(node.start(), { code: 'ERR_STOPPED' })
    await node.stop()
    await using _next = await createNode({ dataDir: folder.path })
    await starting
  })

  it('is shared by the CLI and its node', async () => {
    await using folder = await temporaryFolder()
    await using _door = await openControlSocket(folder.path)
    await using _node = await createNode({ dataDir: folder.path })
  })

  it('may have a path too long for a socket', async () => {
    await using folder = await temporaryFolder()
    const dataDir = join(folder.path, 'x'.repeat(100), 'data')
    await using _node = await createNode({ dataDir })
    await assert.rejects(createNode({ dataDir }), refusesWith(taken))
  })

  it('is named in the error and left unchanged if it is not writable', async () => {
    await using folder = await temporaryFolder()
    await (await createNode({ dataDir: folder.path })).stop()
    const before = await readdir(join(folder.path, 'store'))
    for (const reason of ['EROFS', 'EACCES', 'ENOSPC']) {
      const refusing = createNodeOn({ dataDir: folder.path }, (disk) => refusingDisk(disk, reason))
      await assert.rejects(refusing, refusesWith({ code: 'ERR_STORAGE', details: { key: 'dataDir', reason } }))
    }
    assert.deepEqual(await readdir(join(folder.path, 'store')), before)
  })

  it('is named in the error if its store is a file', async () => {
    await using folder = await temporaryFolder()
    await writeFile(join(folder.path, 'store'), 'not a folder')
    await assert.rejects(createNode({ dataDir: folder.path }), { code: 'ERR_STORAGE' })
    assert.equal(await readFile(join(folder.path, 'store'), 'utf8'), 'not a folder')
  })

  it('is refused if its store alone is lost or rolled back', async () => {
    await using folder = await temporaryFolder()
    const store = join(folder.path, 'store')
    const life = async (deed: (group: KeyValueGroup) => Promise<unknown> = async () => {}): Promise<void> => {
      await using node = await createNode({ dataDir: folder.path })
      await deed(await node.consensus('config', { voters: [node.peerId] }))
    }
    await life((group) => group.propose('x', 1))
    await cp(store, `${store}.copy`, { recursive: true })
    await life(async (group) => assert.equal(await group.read('x'), 1))
    await rm(store, { recursive: true })
    const forgotten = refusesWith({ code: 'ERR_CORRUPT', details: { key: 'dataDir', reason: 'missing' } })
    await assert.rejects(life(), forgotten)
    await cp(`${store}.copy`, store, { recursive: true })
    await assert.rejects(life(), forgotten)
  })

  it('is opened without touching the umask, which belongs to the application', async () => {
    await using folder = await temporaryFolder()
    const umask = mock.method(process, 'umask')
    try {
      await using _door = await openControlSocket(folder.path)
      await using _node = await createNode({ dataDir: folder.path })
    } finally {
      umask.mock.restore()
    }
    assert.equal(umask.mock.callCount(), 0)
  })

  it('is refused unchanged if its key is missing or belongs to another node', async () => {
    await using folder = await temporaryFolder()
    const [own, other] = [join(folder.path, 'own'), join(folder.path, 'other')]
    for (const dataDir of [own, other]) await (await createNode({ dataDir })).stop()
    const refuses = async (message: RegExp, security = {}): Promise<void> => {
      const before = readFiles(own)
      await assert.rejects(createNode({ dataDir: own, security }), { code: 'ERR_IDENTITY', message })
      assert.deepEqual(readFiles(own), before)
    }
    await rm(join(own, 'identity.key'))
    await refuses(/identity\.key is missing, but the folder holds the data of 12D3/)
    await cp(join(other, 'identity.key'), join(own, 'identity.key'))
    await refuses(/belongs to 12D3/)
    await refuses(/belongs to 12D3/, { passphrase: 'would encrypt the key' })
  })

  it('may hold only a link to a read-only key, but not a link to nothing', async () => {
    await using folder = await temporaryFolder()
    const [dataDir, secret] = [join(folder.path, 'data'), join(folder.path, 'secret')]
    await mkdir(dataDir)
    await symlink(join(secret, 'identity.key'), join(dataDir, 'identity.key'))
    await assert.rejects(createNode({ dataDir }), { code: 'ERR_IDENTITY', message: /link to a missing file/ })
    const { peer } = await loadIdentity(secret)
    await chmod(join(secret, 'identity.key'), 0o400)
    await using node = await createNode({ dataDir })
    assert.equal(String(node.peerId), peer)
  })

  it('counts as restored after a copy over it, but not after chmod, touch or a rename', async function () {
    await using folder = await temporaryFolder()
    const [first, dataDir, copy] = ['first', 'data', 'copy'].map((name) => join(folder.path, name)) as [
      string,
      string,
      string
    ]
    const isRestored = async (path: string): Promise<boolean> => {
      await (await createNode({ dataDir: path, logger: false })).stop()
      return (await readdir(join(path, 'groups'))).includes('restored')
    }
    await isRestored(first)
    if ((await new FileDisk(join(first, 'groups')).createdAt('manifest')) === undefined) this.skip()
    await cp(first, copy, { recursive: true })
    for (const name of Object.keys(readFiles(first))) {
      await chmod(join(first, name), 0o660)
      await utimes(join(first, name), new Date(), new Date())
    }
    await rename(first, dataDir)
    assert.equal(await isRestored(dataDir), false)
    for (const name of Object.keys(readFiles(copy)))
      await writeFile(join(dataDir, name), await readFile(join(copy, name)))
    assert.equal(await isRestored(dataDir), true)
  })

  it('is refused if it is damaged', async () => {
    await using folder = await temporaryFolder()
    await mkdir(join(folder.path, 'store'))
    await writeFile(join(folder.path, 'store', '000000000001.log'), Buffer.alloc(100, 7))
    const details = { file: join(folder.path, 'store', '000000000001.log'), offset: 0 }
    await assert.rejects(createNode({ dataDir: folder.path }), refusesWith({ code: 'ERR_CORRUPT', details }))
  })
})

/** The operating system refuses to create files in it. */
function refusingDisk(disk: Disk, code: string): Disk {
  return {
    list: () => disk.list(),
    open: (name) => (/\.new$/.test(name) ? refuse(code) : disk.open(name)),
    remove: () => refuse(code),
    rename: () => refuse(code),
    sync: () => disk.sync(),
    folder: (name) => refusingDisk(disk.folder(name), code)
  }
}

function refuse(code: string): Promise<never> {
  return Promise.reject(Object.assign(new Error(code), { code }))
}
