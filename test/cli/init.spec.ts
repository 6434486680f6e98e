import assert from 'node:assert/strict'
import { readdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { readSettings } from '../../src/cli/settings/settings.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { within } from './phoenix.ts'

// test/package starts a node from the generated files.
describe('phoenix init [fast]', () => {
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

  for (const name of ['run-job.mjs', '.gitignore']) {
    it(`keeps the project's own ${name}, and writes the other files`, async () => {
      await using folder = await temporaryFolder()
      await writeFile(join(folder.path, name), 'mine')
      const { code, stdout } = await within(['init', folder.path])
      assert.equal(code, 0)
      assert.deepEqual((await readdir(folder.path)).sort(), ['.gitignore', 'agents.mjs', 'phoenix.yaml', 'run-job.mjs'])
      assert.equal(await readFile(join(folder.path, name), 'utf8'), 'mine')
      assert.equal(stdout.includes(`node ${join(folder.path, 'run-job.mjs')}`), name !== 'run-job.mjs')
    })
  }

  it('shows a node and a request before a job', async () => {
    await using folder = await temporaryFolder()
    const { stdout } = await within(['init', folder.path])
    assert.match(stdout, /npx phoenix start\n.*npx phoenix request greeter .*\nRun a job:/)
    const agents = await readFile(join(folder.path, 'agents.mjs'), 'utf8')
    assert.deepEqual(agents.match(/(?<=^export const )\w+/gm), ['greeter', 'reporter'])
  })

  it('writes no setting with which a node would found a control plane', async () => {
    await using folder = await temporaryFolder()
    const { files } = JSON.parse((await within(['init', folder.path, '--json'])).stdout)
    const { options } = await readSettings({ config: files[0] }, {})
    assert.deepEqual({ ...options }, { dataDir: './data' })
  })
})
