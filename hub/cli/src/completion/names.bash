
_drover_with_names() {
    local names
    if names=$(command drover __complete "${COMP_WORDS[@]:1:COMP_CWORD}" 2>/dev/null); then
        COMPREPLY=()
        compopt +o default +o bashdefault 2>/dev/null
        [[ -z $names ]] || mapfile -t COMPREPLY <<<"$names"
    else
        _drover "$@"
    fi
}

complete -F _drover_with_names -o bashdefault -o default drover
