import assert from 'node:assert/strict'
import { readdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { temporaryFolder } from '../kit/folder.ts'
import { within } from './phoenix.ts'

// test/package starts a node from the generated files.
describe('phoenix init', () => {
  for (const name of ['phoenix.yaml', 'agents.mjs']) {
    it(`changes nothing if ${name} exists`, async () => {
      await using folder = await temporaryFolder()
      await writeFile(join(folder.path, name), 'mine')
      const { code, stderr } = await within(['init', folder.path])
      assert.equal(code, 1)
      assert.ok(stderr.includes(`${name} already exists`), stderr)
      assert.deepEqual(await readdir(folder.path), [name])
      assert.equal(await readFile(join(folder.path, name), 'utf8'), 'mine')
    })
  }
})
