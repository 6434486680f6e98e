import assert from 'node:assert/strict'
import { readdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { temporaryFolder } from '../kit/folder.ts'
import { needs } from '../kit/programs.ts'
import { Terminal } from '../kit/terminal.ts'

const SERVER = `
const alive = setInterval(() => {}, 1_000)
const stop = () => require('node:fs').writeFile('stopped', '', () => clearInterval(alive))
process.on('SIGINT', () => setTimeout(stop, 300))
console.log('ready')
`

needs('bash').describe('the terminal of the documentation tests', () => {
  it('closes only after its background programs have stopped', async () => {
    await using folder = await temporaryFolder()
    await writeFile(join(folder.path, 'server.cjs'), SERVER)
    {
      await using terminal = new Terminal(folder.path, process.env)
      await terminal.type({ command: `'${process.execPath}' server.cjs &`, lines: ['ready'] })
    }
    assert.deepEqual((await readdir(folder.path)).sort(), ['server.cjs', 'stopped'])
  })
})
