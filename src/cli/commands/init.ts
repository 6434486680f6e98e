/** `phoenix init`: writes a starter project. */

import { join } from 'node:path'
import { MeshError } from '../../../protocols/errors.ts'
import { shellWord } from '../../base/shell-word.ts'
import { createFiles } from '../../system/folder.ts'
import type { Register } from '../cli.ts'
import { examples, withJson } from '../options.ts'
import { Output } from '../output.ts'
import { JOB_SCRIPT, OPTIONAL_FILES, REQUIRED_FILES } from '../starter-files.ts'

export const init: Register = (program, cli) => {
  withJson(program.command('init').description('Write a starter phoenix.yaml, agents module and job script'))
    .argument('[folder]', 'where to write them', '.')
    .addHelpText('after', examples('init && phoenix start', `init && node ${JOB_SCRIPT}`))
    .action(async (folder: string, flags: { json?: boolean }) => {
      const files = await writeStarter(folder)
      const script = join(folder, JOB_SCRIPT)
      const lines = [
        `Wrote ${files.slice(0, -1).join(', ')} and ${files.at(-1)}.`,
        `Start a node and call it from another terminal${folder === '.' ? '' : `, in ${folder}`}:`,
        '  npx phoenix start',
        `  npx phoenix request greeter '{"name":"Ada"}' --type greet`,
        ...(files.includes(script) ? ['Run a job:', `  node ${shellWord(script)}`] : [`Kept your ${script}.`])
      ]
      new Output(cli, flags).value({ files }, lines.join('\n'))
    })
}

async function writeStarter(folder: string): Promise<string[]> {
  try {
    return await createFiles(folder, REQUIRED_FILES, OPTIONAL_FILES)
  } catch (cause) {
    const { code, path = folder } = cause as NodeJS.ErrnoException
    const problem = code === 'EEXIST' ? 'already exists' : `cannot be written (${code})`
    throw new MeshError('ERR_CONFIG', `${path} ${problem}. No file was changed. Name another folder.`, { cause })
  }
}
