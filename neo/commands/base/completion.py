"""Shell completion scripts, generated from neoctl's parser so that they know all commands."""
import argparse
from collections.abc import Iterator

from ...cluster.ids import LETTERS
from .arguments import NODE

# Bash splits HOST:PORT and --OPTION=VALUE into three words each.
BASH = r'''_neoctl() {
    local current=${COMP_WORDS[COMP_CWORD]} command= words= nodes= i
    local -a general=(neoctl)
    for ((i = 1; i < COMP_CWORD; i++)); do
        case "$command ${COMP_WORDS[i]}" in
            %(commands)s) command="$command ${COMP_WORDS[i]}" ;;
            " "[:=]) general[${#general[@]} - 1]+="${COMP_WORDS[i]}${COMP_WORDS[++i]}" ;;
            *) [ -z "$command" ] && general+=("${COMP_WORDS[i]}") ;;
        esac
    done
    case "$command" in
%(cases)s
    esac
    if [ -n "$nodes" ]; then
        words="$words $("${general[@]}" -t 2 print node 2>/dev/null | grep "^[$nodes]" |
            cut -d ' ' -f 1)"
    fi
    COMPREPLY=($(compgen -W "$words" -- "$current"))
}
complete -o default -F _neoctl neoctl
'''
ZSH = '''autoload -U +X compinit bashcompinit
(( $+functions[compdef] )) || compinit
bashcompinit
'''
# Fish delegates each completion to bash.
FISH = r'''function __neoctl
    set -l words (commandline -opc) (commandline -ct)
    bash -c 'source <(neoctl --completion bash); COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1)); _neoctl
        [ -n "$COMPREPLY" ] && printf "%s\n" "${COMPREPLY[@]}"' bash $words
    or __fish_complete_path (commandline -ct)
end
complete -c neoctl -f -a '(__neoctl)'
'''
SHELLS = 'bash', 'zsh', 'fish'


def script(shell: str, parser: argparse.ArgumentParser) -> str:
    if shell == 'fish':
        return FISH
    found = list(commands(parser))
    cases = ["        '%s') words='%s' nodes=%s ;;" % (typed, ' '.join(words), letters)
             for typed, words, letters in found]
    text = BASH % {'cases': '\n'.join(cases),
                   'commands': '|'.join(["'%s'" % typed for typed, _, _ in found if typed])}
    return ZSH * (shell == 'zsh') + text


def commands(parser: argparse.ArgumentParser, typed: str = '') -> Iterator[
        tuple[str, list[str], str]]:
    """Yield `(command, words that may follow, first letters of node ids that may follow)` for each
    command.  Each word of `command` is preceded by a space."""
    words: list[str] = []
    inner: list[tuple[str, argparse.ArgumentParser]] = []
    letters = ''
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            shown = [listed.dest for listed in action._choices_actions]
            words += shown
            inner += [(name, action.choices[name]) for name in shown]
        elif action.help != argparse.SUPPRESS:
            words += action.option_strings or map(str, action.choices or ())
            if action.metavar == NODE and not action.option_strings:
                kinds = parser.get_default('command_class').node_kinds
                letters = ''.join([LETTERS[kind] for kind in kinds])
            elif '|' in str(action.metavar):            # as true|false
                words += str(action.metavar).split('|')
    yield typed, words, letters
    for name, sub in inner:
        yield from commands(sub, '%s %s' % (typed, name))
