_drover() {
    local names
    if names=$(command drover __complete "${(@)words[2,CURRENT]}" 2>/dev/null); then
        compset -P '--*='
        compadd -- ${(f)names}
    else
        _drover_static "$@"
    fi
}

