# Prepares the interactive shell into which one block is pasted. The file $terminal keeps the variables and the current directory
# for the next block. The shell's exit status is 1 if any command has failed, and 99 if it didn't reach the end of the block.
PS1= PS2= HISTFILE=
_builtin_variables=" $(compgen -v | tr '\n' ' ') BASH_REMATCH FUNCNAME PIPESTATUS PROMPT_COMMAND OLDPWD "
if [ -f "$terminal" ]; then . "$terminal"; elif [ -e /etc/profile.d/holdfast.sh ]; then . /etc/profile.d/holdfast.sh; fi
_status=0
PROMPT_COMMAND='[ $? = 0 ] || _status=1'
trap 'exit 99' EXIT

_end_of_block() {
  for _name in $(compgen -v); do
    [[ $_name = _* || $_builtin_variables = *" $_name "* ]] || declare -p "$_name"
  done >"$terminal"
  { declare -f; echo "cd ${PWD@Q}; PATH=${PATH@Q}"; } >>"$terminal"
  trap - EXIT
  exit $_status 2>/dev/null
}
exec 2>&1
