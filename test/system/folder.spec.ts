import assert from 'node:assert/strict'
import fs from 'node:fs'
import { stat, writeFile } from 'node:fs/promises'
import { syncBuiltinESMExports } from 'node:module'
import { join } from 'node:path'
import { mock } from 'node:test'
import { makeFolder } from '../../src/system/folder.ts'
import { temporaryFolder } from '../kit/folder.ts'

describe('makeFolder', () => {
  it('creates missing parents as owner-only and leaves existing folders unchanged', async () => {
    await using folder = await temporaryFolder()
    const path = join(folder.path, 'a', 'b')
    assert.deepEqual(await makeFolder(path), [join(folder.path, 'a'), path])
    assert.equal((await stat(path)).mode & 0o777, 0o700)
    assert.deepEqual(await makeFolder(path), [])
  })

  it('lets callers race for the same parents, and reports each folder to one of them', async () => {
    await using folder = await temporaryFolder()
    const names = ['a/b/c/one', 'a/b/c/one', 'a/b/c/two', 'a/b/three']
    const made = await Promise.all(names.map((name) => makeFolder(join(folder.path, name))))
    assert.deepEqual(
      made.flat().sort(),
      ['a', 'a/b', 'a/b/c', 'a/b/c/one', 'a/b/c/two', 'a/b/three'].map((name) => join(folder.path, name))
    )
  })

  it('syncs the parent of each folder that it creates', async () => {
    await using folder = await temporaryFolder()
    const synced: number[] = []
    const sync = mock.method(fs, 'fsync', (fd: number, done: () => void) => {
      synced.push(fs.fstatSync(fd).ino)
      done()
    })
    syncBuiltinESMExports()
    await makeFolder(join(folder.path, 'a', 'b')).finally(() => {
      sync.mock.restore()
      syncBuiltinESMExports()
    })
    assert.deepEqual(synced, [(await stat(folder.path)).ino, (await stat(join(folder.path, 'a'))).ino])
  })

  it('fails if the folder cannot be created, even under a parent that reports ENOENT', async () => {
    await using folder = await temporaryFolder()
    await writeFile(join(folder.path, 'file'), '')
    await assert.rejects(makeFolder(join(folder.path, 'file', 'a')), { code: 'ENOTDIR' })
    await assert.rejects(makeFolder(join(folder.path, 'file')), { code: 'EEXIST' })
    await assert.rejects(makeFolder('/proc/a/b'), { code: 'ENOENT' })
  })
})
