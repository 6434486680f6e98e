import assert from 'node:assert/strict'
import { isDeepStrictEqual } from 'node:util'
import type { MeshError } from '../../protocols/errors.ts'
import type { DiskSnapshot } from '../../src/testing/disk.ts'
import { FolderFixture } from './folder-fixture.ts'

/** Every length of a small file is tried, and a sample of those of a larger one. */
const MAX_CUTS = 40

async function filled(closed: boolean, seed?: string) {
  const fixture = new FolderFixture(seed, { syncLatency: [0, 0] })
  await fixture.fill()
  if (closed) await fixture.close()
  fixture.crash()
  fixture.disk.delete('store/reserve')
  const files = fixture.disk.snapshot()
  const newest = fixture.logFiles.at(-1)
  return { fixture, files, newest, expected: await fixture.contents() }
}

/** Changes one file in place, which keeps its creation time. */
function replace({ disk }: FolderFixture, files: DiskSnapshot, path: string, bytes: Uint8Array): void {
  disk.restore(files)
  disk.copyBack(new Map([[path, bytes]]), { inPlace: true, deleteOthers: false })
}

function names(path: string, text = '') {
  return ({ code, message }: MeshError): boolean => code === 'ERR_CORRUPT' && message.includes(`${path} ${text}`)
}

for (const closed of [true, false]) {
  describe(`each file of a data folder after ${closed ? 'a clean stop' : 'a crash'}`, () => {
    it('is named if it is deleted, and a repair reports it and marks the folder as restored [slow]', async () => {
      const { fixture, files, expected } = await filled(closed)
      assert.partialDeepStrictEqual(expected, { keys: [...'abcde'], logs: ['vwxyz', 'vwxyz'], epoch: 17 })
      assert.ok(files.size >= 15)
      for (const path of files.keys()) {
        fixture.disk.restore(files)
        fixture.disk.delete(path)
        const before = fixture.disk.snapshot()
        await assert.rejects(fixture.open(), names(path, 'is missing'), path)
        assert.deepEqual(fixture.disk.snapshot(), before, path)
        assert.partialDeepStrictEqual((await fixture.repair())[0], { file: path, reason: 'missing' })
        await fixture.contents()
        assert.ok((await fixture.keys()).length >= 3, path)
        assert.match(await fixture.restoreId(), /^[\da-f]{32}$/, path)
      }
    })

    it('gives the right data, is named or counts as a copy if it is truncated [slow]', async () => {
      const { fixture, files, newest, expected } = await filled(closed)
      for (const [path, bytes] of files) {
        for (let size = 0; size < bytes.length; size += Math.ceil(bytes.length / MAX_CUTS)) {
          replace(fixture, files, path, bytes.subarray(0, size))
          const right = await fixture.contents().then((found) => {
            if (closed || path !== newest) return isDeepStrictEqual(found, expected)
            const { restoreId } = found as { restoreId: string }
            const reported = fixture.events.includes('storage-restored') && restoreId !== 'earlier'
            return reported && isDeepStrictEqual(found, { ...expected, keys: [...'abcd'], restoreId })
          }, names(path))
          assert.ok(right, `${path} cut to ${size} bytes`)
        }
        replace(fixture, files, path, bytes.subarray(0, 5))
        assert.equal((await fixture.repair())[0]?.file, path)
        await fixture.contents()
      }
    })

    it('is named if it is a log file of another folder, and a repair sets it aside', async () => {
      const { fixture, files } = await filled(closed)
      const other = (await filled(closed, 'other')).files
      const logs = [...other].filter(([path]) => path.endsWith('.log'))
      for (const [path, bytes] of [...logs, ['store/000000000099.log', logs[0]![1]] as const]) {
        replace(fixture, files, path, bytes)
        await assert.rejects(fixture.open(), names(path, 'belongs to another data folder'), path)
        await fixture.repair()
        assert.deepEqual(fixture.disk.snapshot().get(`${path}.original.corrupt`), bytes)
        await fixture.contents()
      }
    })
  })
}
