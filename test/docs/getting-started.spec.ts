import { mkdir, writeFile } from 'node:fs/promises'
import { delimiter, dirname, join } from 'node:path'
import { freePort } from '../kit/free-port.ts'
import { type Fence, fences, readRepositoryFile } from '../kit/markdown.ts'
import { needs } from '../kit/programs.ts'
import { sourceProject } from '../kit/project.ts'
import { Terminal, typed } from '../kit/terminal.ts'

const PAGE = readRepositoryFile('docs/getting-started.md')

describe('the tutorial', () => {
  needs('bash').it('runs a mesh in two terminals', async function () {
    this.timeout(240_000)
    const [module, first, second] = fences(PAGE).filter(({ section }) => section === 'A mesh in two terminals')
    await using project = await sourceProject()
    await mkdir(join(project.path, '.data'))
    await writeFile(join(project.path, module!.text.match(/^\/\/ (\S+)/)![1]!), module!.text)
    const port = String(await freePort())
    const commands = ({ text }: Fence) => typed(text.replaceAll('/tcp/4001', `/tcp/${port}`))
    await using one = new Terminal(project.path, environment())
    await using two = new Terminal(project.path, environment())
    const [define, start] = commands(first!)
    await one.type(define!)
    one.start(start!)
    await one.prints('talk to it: …')
    for (const command of commands(second!)) await two.type(command)
    for (const line of start!.lines) await one.prints(line)
  })
})

/** A user's environment: no variables from the test run, and this Node.js first on the path. */
function environment(): NodeJS.ProcessEnv {
  const own = Object.entries(process.env).filter(([name]) => !/^(npm_|PHOENIX_)/i.test(name))
  return { ...Object.fromEntries(own), PATH: `${dirname(process.execPath)}${delimiter}${process.env.PATH}` }
}
