import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { createHash, randomBytes } from 'node:crypto'
import { existsSync } from 'node:fs'
import { cp, mkdir, readdir, readFile, rename, rm, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { gunzipSync, gzipSync } from 'node:zlib'
import { markRestored } from '../../src/consensus/replica/store/restore-marker.ts'
import { createNode, type Node } from '../../src/index.ts'
import { loadIdentity } from '../../src/network/crypto/identity.ts'
import { packArchive } from '../../src/storage/backup/archive.ts'
import { FolderSnapshot } from '../../src/storage/backup/folder-snapshot.ts'
import { FileDisk } from '../../src/storage/file-disk.ts'
import { FolderFiles } from '../../src/storage/folder/folder-files.ts'
import { openFolder } from '../../src/storage/folder/open-folder.ts'
import { openLog } from '../../src/storage/log/open-log.ts'
import { systemRng } from '../../src/system/random.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { fences, readRepositoryFile } from '../kit/markdown.ts'
import { needs } from '../kit/programs.ts'
import { until } from '../kit/until.ts'
import { within } from './phoenix.ts'

const ORDERS = ['order-one', 'order-two', 'order-three']
const dataDir = './data'

const phoenix = (line: string) => within(line.split(' '))

/** Runs one shell block of docs/operations.md. Returns the result of its last `phoenix` command. */
async function follow(section: string, block = 0): ReturnType<typeof within> {
  const blocks = fences(readRepositoryFile('docs/operations.md')).filter((fence) => fence.section === section)
  let result = { code: 0 as number | null, stdout: '', stderr: '' }
  for (const line of blocks[block]!.text.trim().split('\n')) {
    const [command, ...args] = line.split(' ')
    if (command === 'phoenix') result = await within(args)
    else execFileSync(command!, args)
  }
  return result
}

async function nodeWithBacklog(): Promise<Node> {
  const node = await createNode({ dataDir })
  const shop = await node.agent('shop')
  for (const order of ORDERS) await shop.send('billing', order, { durable: true })
  await shop.publish('news', 'headline', { durable: true })
  return node
}

async function assertDelivers(expected: string[]): Promise<void> {
  await using node = await createNode({ dataDir })
  const received: unknown[] = []
  await node.agent('billing', { receive: ({ data }) => void received.push(data) })
  await until('the backlog', () => received.length >= expected.length)
  assert.deepEqual(received, expected)
}

async function flip(file: string, where: string | number): Promise<void> {
  const bytes = await readFile(file)
  bytes[typeof where === 'string' ? bytes.indexOf(where) : where]! ^= 1
  await writeFile(file, bytes)
}

describe('phoenix data [slow]', () => {
  const home = process.cwd()
  let folder: Awaited<ReturnType<typeof temporaryFolder>>
  beforeEach(async () => {
    folder = await temporaryFolder()
    process.chdir(folder.path)
  })
  afterEach(async () => {
    process.chdir(home)
    await folder[Symbol.asyncDispose]()
  })

  needs('mv').it('backs up a running node and restores it, as the manual says', async () => {
    {
      await using _node = await nodeWithBacklog()
      assert.equal((await follow('Back up and restore')).code, 0)
      assert.equal((await follow('Verify and repair')).code, 0)
      for (const command of ['data repair', 'consensus recover config --yes']) {
        const { code, stderr } = await phoenix(command)
        assert.equal(code, 1)
        assert.match(stderr, /^ERR_CONFIG: A node is running .* Stop the node first/m)
      }
    }
    assert.match((await phoenix('data restore node.tar.gz')).stderr, /not empty/)
    assert.equal((await follow('Back up and restore', 1)).code, 0)
    for (const file of ['node.tar.gz', 'data/identity.key']) assert.equal((await stat(file)).mode & 0o777, 0o600)
    assert.deepEqual(await readFile('data/identity.key'), await readFile('data.old/identity.key'))
    assert.ok(existsSync('data/groups/restored'))
    await assertDelivers(ORDERS)
  })

  needs('gzip', 'mv', 'tar').it('finds and repairs damage, as the manual says', async () => {
    await (await nodeWithBacklog()).stop()
    await follow('Back up and restore')
    const backup = await readFile('node.tar.gz')
    const file = 'data/store/000000000001.log'
    await flip(file, 'order-two')
    const damaged = await readFile(file)
    await assert.rejects(createNode({ dataDir }), { code: 'ERR_CORRUPT', message: /01\.log.*phoenix data repair/ })
    assert.equal((await follow('Verify and repair')).code, 1)
    assert.match((await phoenix('doctor --data data')).stdout, /failure +stored data: .*01\.log/)
    assert.match((await follow('Back up and restore')).stderr, /ERR_CORRUPT/)
    assert.deepEqual(await readFile('node.tar.gz'), backup)

    await flip('data/identity.key', 10)
    assert.match((await phoenix('data repair')).stderr, /identity\.key is damaged/)
    await follow('Verify and repair', 2)
    assert.match((await follow('Verify and repair', 1)).stdout, /outbox\/0+2.*durable messages may be lost/s)
    assert.deepEqual(await readFile(`${file}.original.corrupt`), damaged)
    assert.ok(existsSync('data/groups/restored'))
    await follow('Back up and restore')
    await follow('Back up and restore', 1)
    await assertDelivers(['order-one', 'order-three'])
  })

  it('names what is missing, keeps the backup, and repairs everything but a key', async () => {
    await (await nodeWithBacklog()).stop()
    await follow('Back up and restore')
    const backup = await readFile('node.tar.gz')
    const named = {
      'identity.key': /identity\.key/,
      store: /store\/0+1\.log/,
      'store/publications': /publications\/0+1\.log/,
      'groups/manifest': /groups\/manifest/
    }
    for (const [path, name] of Object.entries(named)) {
      await rename(join(dataDir, path), 'away')
      const verified = await phoenix('data verify')
      assert.equal(verified.code, 1, path)
      assert.match(verified.stdout, new RegExp(`${name.source} is missing`))
      assert.match((await follow('Back up and restore')).stderr, name)
      await rename('away', join(dataDir, path))
    }
    await rename('data/identity.key', 'away')
    const doctor = await phoenix('doctor --data data')
    assert.equal(doctor.code, 1)
    assert.match(doctor.stdout, /failure +identity: .*identity\.key is missing.*\n.*tar -xzf .*\nok +stored data/)
    for (const command of ['data repair', 'data verify', 'keys generate', 'keys show', 'keys export public']) {
      const { stderr } = await phoenix(command)
      assert.match(stderr, /identity\.key is missing.*tar -xzf \S+ -C \S*data identity\.key/, command)
      assert.doesNotMatch(stderr, /keys generate/)
    }
    await phoenix('keys generate --data other')
    await rename('other/identity.key', 'data/identity.key')
    assert.match((await phoenix('doctor --data data')).stdout, /failure +identity: .*belongs to another data folder/)
    await rename('away', 'data/identity.key')

    await rm('data/store/publications', { recursive: true })
    assert.match((await phoenix('data repair')).stdout, /is missing\n.*may miss publications/)
    await assertDelivers(ORDERS)

    for (const name of ['store', 'groups']) await rm(join(dataDir, name), { recursive: true })
    assert.match((await follow('Back up and restore')).stderr, /holds no store/)
    assert.deepEqual(await readFile('node.tar.gz'), backup)
    assert.equal((await phoenix('data backup key.tar.gz')).code, 0)
  })

  it('says what a missing log file costs, and that later backups lack its data', async () => {
    await (await nodeWithBacklog()).stop()
    await follow('Back up and restore')
    const backup = await readFile('node.tar.gz')
    await rm('data/store/000000000001.log')
    await assert.rejects(createNode({ dataDir }), ({ message }: Error) => {
      assert.match(message, /01\.log is missing.*phoenix data verify.*phoenix data repair`, which gives up/)
      assert.doesNotMatch(message, /stop/i)
      return true
    })
    assert.match((await phoenix('doctor --data data')).stdout, /stored data: ERR_CORRUPT: \S+01\.log is missing/)
    const verified = await phoenix('data verify')
    assert.doesNotMatch(verified.stderr, /data verify/)
    const repaired = await phoenix('data repair')
    for (const { stdout } of [verified, repaired])
      assert.match(stdout, /is missing\n.*every change that this file held/)
    assert.match(repaired.stdout, /by giving up the data listed above.*\nKeep the backups from before the repair/)
    const { code, stderr } = await follow('Back up and restore')
    assert.equal(code, 0)
    assert.notDeepEqual(await readFile('node.tar.gz'), backup)
    assert.deepEqual(await readFile(/kept as (\S+)\.\n/.exec(stderr)![1]!), backup)
  })

  it('keeps the previous archive once, after a repair and after a start on an empty disk', async () => {
    const backUpTwice = async (): Promise<boolean[]> => {
      await using node = await nodeWithBacklog()
      return [await node.backup('node.tar.gz'), await node.backup('node.tar.gz')].map(({ kept }) => kept !== undefined)
    }
    assert.deepEqual(await backUpTwice(), [false, false])
    assert.deepEqual(await backUpTwice(), [false, false])
    for (let repairs = 0; repairs < 2; repairs++) {
      await rm(join('data/store', (await readdir('data/store')).find((name) => name.endsWith('.log'))!))
      assert.match((await phoenix('data repair')).stdout, /Repaired/)
      assert.deepEqual(await backUpTwice(), [true, false])
    }
    for (const name of ['store', 'groups']) await rm(join(dataDir, name), { recursive: true })
    assert.deepEqual(await backUpTwice(), [true, false])
    assert.equal((await readdir('.')).filter((name) => name.endsWith('.old')).length, 3)
  })

  it('keeps the previous archive if an older copy of the folder was put back', async () => {
    await (await nodeWithBacklog()).stop()
    await cp(dataDir, 'copy', { recursive: true })
    await (await nodeWithBacklog()).stop()
    await phoenix('data backup node.tar.gz')
    await rm(dataDir, { recursive: true })
    await cp('copy', dataDir, { recursive: true })
    assert.match((await phoenix('data backup node.tar.gz')).stderr, /kept as/)
    assert.doesNotMatch((await phoenix('data backup node.tar.gz')).stderr, /kept as/)
  })

  it('verifies every kind of file', async () => {
    {
      await using node = await nodeWithBacklog()
      await (await node.consensus('config', { voters: [node.peerId] })).propose('x', 1)
    }
    const spill = await openLog(new FileDisk('data/store/spill/queue-0'))
    spill.append(randomBytes(50))
    await spill.close()
    using snapshot = await FolderSnapshot.take(dataDir, await readdir(dataDir))
    assert.ok(snapshot.paths.length >= 9, snapshot.paths.join())
    for (const path of snapshot.paths) {
      const file = join(dataDir, path)
      const middle = (await stat(file)).size >> 1
      await flip(file, middle)
      const { code, stdout } = await phoenix('data verify --json')
      assert.deepEqual([code, JSON.parse(stdout).damage[0]?.file], [1, path])
      await flip(file, middle)
    }
  })

  it('refuses damaged and foreign archives and leaves nothing behind', async () => {
    await (await nodeWithBacklog()).stop()
    await follow('Back up and restore')
    const good = await readFile('node.tar.gz')
    const tar = gunzipSync(good)
    const source = { open: () => new FileDisk(dataDir).open('identity.key') }
    const archives = {
      empty: Buffer.alloc(0),
      text: Buffer.from('not an archive'),
      truncated: good.subarray(0, -1),
      flipped: good.map((byte, i) => (i === 300 ? byte ^ 1 : byte)),
      edited: gzipSync(Buffer.from(tar.toString('latin1').replace('order-one', 'order-ONE'), 'latin1')),
      blank: gzipSync(Buffer.alloc(2 ** 20)),
      trailing: gzipSync(Buffer.concat([tar, Buffer.from('junk')])),
      appended: Buffer.concat([good, Buffer.from('junk')]),
      nested: gzipSync(good),
      partial: gzipSync(tar.subarray(0, 1_024)),
      escaping: gzipSync(await buffer(packArchive(source, ['store/../../../outside'])))
    }
    for (const [name, bytes] of Object.entries(archives)) {
      await writeFile('bad', bytes)
      const { code, stderr } = await phoenix('data restore bad --data new/data --json')
      assert.deepEqual([code, JSON.parse(stderr).error.code, existsSync('new')], [1, 'ERR_CORRUPT', false], name)
    }
  })

  it('refuses a folder without data, and starts no node on a partial restore', async () => {
    for (const command of ['verify', 'repair', 'backup file']) {
      assert.match((await phoenix(`data ${command}`)).stderr, /^ERR_NO_DATA_DIR/)
    }
    assert.deepEqual(await readdir('.'), [])
    await mkdir('data/restore.partial', { recursive: true, mode: 0o700 })
    await assert.rejects(createNode({ dataDir }), { code: 'ERR_CONFIG', message: /restore .* is not complete/ })
  })

  it('takes consistent backups while the store rolls over and compacts', async () => {
    const { peer } = await loadIdentity('data')
    const open = (path: string) =>
      openFolder({
        folder: FolderFiles.in(new FileDisk(path)),
        peer,
        rng: systemRng,
        markRestored,
        segmentBytes: 2_048
      })
    const { store, close } = await open('data')
    await store.write([{ key: 'cold', value: Buffer.from('kept') }])
    let acknowledged = 0
    let running = true
    const writer = (async () => {
      for (; running; acknowledged++) {
        await store.write([{ key: 'count', value: Buffer.from(String(acknowledged + 1).padEnd(700)) }])
      }
    })()
    try {
      for (let i = 0; i < 10; i++) {
        await until('more writes', () => acknowledged > 5 * i)
        const before = acknowledged
        assert.equal((await phoenix('data backup file')).stderr.includes('ERR_'), false)
        await phoenix(`data restore file --data copy-${i}`)
        const copy = await open(`copy-${i}`)
        const [cold, count] = [await copy.store.get('cold'), await copy.store.get('count')].map((value) =>
          String(Buffer.from(value!))
        )
        await copy.close()
        assert.equal(cold, 'kept')
        assert.ok(Number(count) >= before)
      }
    } finally {
      running = false
      await writer
      await close()
    }
  })

  it('is also node.backup(), which checks its arguments and can be cancelled', async () => {
    await using node = await nodeWithBacklog()
    for (const path of ['', '.', 'data/identity.key', 'data/store/x', 7 as never]) {
      await assert.rejects(node.backup(path), { code: 'ERR_CONFIG' })
    }
    await assert.rejects(node.backup('file', { level: 9 } as never), { code: 'ERR_CONFIG', message: /"level"/ })
    const controller = new AbortController()
    const cancelled = node.backup('file', {
      signal: controller.signal,
      onProgress: ({ phase }) => phase === 'backup' && controller.abort()
    })
    await assert.rejects(cancelled, { code: 'ERR_ABORTED' })
    assert.deepEqual(await readdir('.'), ['data'])
    const { path, bytes, sha256 } = await node.backup('backups/file')
    const archive = await readFile(path)
    assert.deepEqual([bytes, sha256], [archive.length, createHash('sha256').update(archive).digest('hex')])
    await using volatile = await createNode()
    await assert.rejects(volatile.backup('file'), { code: 'ERR_NO_DATA_DIR' })
  })
})
